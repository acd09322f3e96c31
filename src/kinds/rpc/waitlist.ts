/**
 * Runs in an agent, and gives its last free slots to tasks in the right order: by priority, then
 * age. A task's `order` is a string that sorts that way.
 *
 * Workers take tasks in parallel, so calls arrive in any order. Before the agent starts a call, it
 * asks `admits`, which counts the tasks that should go first. If they outnumber the other free
 * slots, the call is refused, and the slots are *kept* for them. Earlier tasks are known from:
 *
 * - the waitlists in the store (`call/`), of tasks that wait for this agent by name or by labels;
 * - the `expected/` entries in the store, of tasks that are on their way to this agent;
 * - memory, of tasks that this agent has refused or seen in its own waitlist. If a producer did not
 *   know a task's agent, the task is in neither list while a worker takes or requeues it. Tasks
 *   that may go to another node are not remembered.
 *
 * A slot is kept for at most {@link KEPT_MS}, so that a task that waits for a limit or a worker, or
 * is cancelled, cannot hold up the others for long. If a succession of such tasks has held up a
 * call for that long, all tasks before that call lose their slots.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { remember } from "../../base/collections/remember.ts";
import { isEtaskError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import type { WaitingCall } from "../../task/keys/call-keys.ts";
import {
  CONTESTED_SLOTS,
  type NodeFacts,
  readLabelWaitlists,
  selects,
} from "../../task/nodes/node-selector.ts";
import { forgetExpected, readExpected, readWaitlist } from "../../task/read/live-agents.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { CallRequest } from "./protocol.ts";
import { isTaskWanted } from "./task-wanted.ts";

const KEPT_MS = 5_000;
/** Tasks read from the front of each list. With this many free slots, all of them can start. */
const HEAD_SIZE = CONTESTED_SLOTS;
/** The list of label waitlists is cached this long for each extra read that it took to find it. */
const WAITLISTS_CACHED_MS = 100;
/** How long to wait before reading the label waitlists again after the store denied access. */
const DENIED_MS = 30_000;

/** The `until` of a task whose time limit has not started, because it has held up no call yet. */
const NOT_YET = Number.POSITIVE_INFINITY;

/** Tasks by id, with their order and until when their slot is kept. */
type KeptSlots = Map<string, { readonly order: string; until: number }>;

/** The slots of an agent. */
export interface WaitlistSlots {
  /** The free slots, not counting that of the call which is to begin. */
  readonly free: number;
  /** Whether a task has a slot already. */
  has(task: string): boolean;
  /** On a drained node: whether a task could get a slot. */
  readonly isOpenTo?: (task: string) => Promise<boolean>;
}

/** The first tasks that wait for one agent. */
export class Waitlist {
  /** Whether the agent's role in the store lets it use `expected/`. */
  expects = false;
  readonly #store: Store;
  readonly #agent: string;
  readonly #clock: Clock;
  /** The remembered tasks: refused here, or seen in the waitlist under this agent's name. */
  readonly #waiting: KeptSlots = new Map();
  /** The first tasks under `expected/`, as last read. */
  #expected: KeptSlots = new Map();
  readonly #node: NodeFacts;
  /** The cached names (`callees`) of the label waitlists that match this node, and their expiry. */
  #byLabels = { callees: [] as readonly string[], until: 0 };
  /** The first tasks of those label waitlists. */
  #labelled: KeptSlots = new Map();
  /** The calls that were refused for earlier tasks since the last admission, and since when. */
  readonly #heldUp = new Map<string, number>();
  /** Tasks that sort before this order have lost their slots. It is reset once none is left. */
  #cutoff = "";
  /** Tasks with unreadable records. The Beat never releases them, so no slot is kept for them. */
  #unreadable: readonly string[] = [];

  constructor(store: Store, agent: string, node: NodeFacts, clock: Clock) {
    this.#node = node;
    this.#store = store;
    this.#agent = agent;
    this.#clock = clock;
  }

  /** Reads the heads of the waitlists. Returns the order of the first task. */
  async read(): Promise<string | undefined> {
    const [named, labelled] = await Promise.all([
      readWaitlist(this.#store, this.#agent, HEAD_SIZE),
      this.#readLabelled(),
    ]);
    for (const { id, order } of named) this.#keepSlotFor(id, order);
    this.#labelled = toKeptSlots(labelled, this.#labelled);
    return [...named, ...labelled].map(({ order }) => order).sort()[0];
  }

  /** Notes that a call was refused, and will come again. */
  refused({ task, order, mayMove }: CallRequest): void {
    if (order && !mayMove) this.#keepSlotFor(task, order);
  }

  /** Whether a call that has a slot may go next. If so, its task leaves the waitlist. */
  async admits({ task, order }: CallRequest, slots: WaitlistSlots): Promise<boolean> {
    if (order && slots.free < HEAD_SIZE) {
      const before = await this.#tasksAhead(order, slots);
      const now = this.#clock.monotonic();
      // The map removes duplicates, because a task may be in several lists.
      if (new Map(before).size > slots.free) {
        const since = this.#heldUp.get(task) ?? now;
        remember(this.#heldUp, task, since, HEAD_SIZE);
        for (const [, other] of before) other.until = Math.min(other.until, now + KEPT_MS);
        if (now < since + KEPT_MS) return false;
        this.#cutoff = order;
      }
      // This call goes first, so the tasks behind it hold up nobody, and their time limit is reset.
      for (const other of this.#labelled.values()) if (other.order > order) other.until = NOT_YET;
    }
    this.#heldUp.clear();
    this.#waiting.delete(task);
    return true;
  }

  /** The earlier tasks for which a slot is kept. */
  async #tasksAhead(order: string, slots: WaitlistSlots) {
    // Read the waitlists first: a task moves from a label waitlist to `expected/`, and reading in
    // the opposite order could miss it in both.
    await this.read().catch(() => {});
    await this.#readExpected().catch(() => {});
    const now = this.#clock.monotonic();
    const all = [...this.#waiting, ...this.#labelled, ...this.#expected].filter(
      ([id, other]) => other.until > now && !slots.has(id),
    );
    if (all.every(([, other]) => other.order >= this.#cutoff)) this.#cutoff = "";
    const before = all.filter(([, other]) => other.order >= this.#cutoff && other.order < order);
    const competes = await Promise.all(before.map(([id]) => slots.isOpenTo?.(id) ?? true));
    return before.filter((_, index) => competes[index]);
  }

  /**
   * Updates the list of unreadable tasks. compat(data): also deletes the `expected/` entries that
   * older workers left behind for tasks that have ended.
   */
  async tidy(): Promise<void> {
    const kept = [...this.#waiting].filter(([, { until }]) => until > this.#clock.monotonic());
    const ids = [...this.#unreadable, ...kept.map(([id]) => id)];
    const reads = await Promise.all(ids.map((id) => readRecords(this.#store, id)));
    this.#unreadable = reads.filter(({ unreadable }) => unreadable).map(({ id }) => id);
    const head = await readExpected(this.#store, this.#agent, HEAD_SIZE);
    const wanted = await Promise.all(head.map(({ id }) => isTaskWanted(this.#store, id)));
    const ended = head.filter((_, index) => !wanted[index]);
    await forgetExpected(this.#store, ended);
  }

  /** Reads the first tasks under `expected/`, and deletes the entries of those that are late. */
  async #readExpected(): Promise<void> {
    const head = this.expects ? await readExpected(this.#store, this.#agent, HEAD_SIZE) : [];
    const [expected, now] = [toKeptSlots(head, this.#expected), this.#clock.monotonic()];
    this.#expected = expected;
    const late = head.filter(
      ({ id, order }) => order < this.#cutoff || (expected.get(id)?.until ?? NOT_YET) <= now,
    );
    await forgetExpected(this.#store, late);
  }

  /** Reads the first tasks of every label waitlist that matches this node. */
  async #readLabelled(): Promise<WaitingCall[]> {
    if (this.#byLabels.until <= this.#clock.monotonic()) {
      const { waitlists, reads } = await readLabelWaitlists(this.#store).catch((error: unknown) => {
        if (!isEtaskError(error) || error.code !== "STORE_DENIED") throw error;
        return { waitlists: [], reads: DENIED_MS / WAITLISTS_CACHED_MS };
      });
      // compat(data): a waitlist without a method may be that of an older Beat, which releases
      // named tasks first.
      const own = waitlists.filter(
        ({ selector }) => selector.method && selects(selector, this.#agent, this.#node),
      );
      const until = this.#clock.monotonic() + (reads - 1) * WAITLISTS_CACHED_MS;
      this.#byLabels = { callees: own.map(({ callee }) => callee), until };
    }
    const readHead = (callee: string) => readWaitlist(this.#store, callee, HEAD_SIZE);
    return (await mapConcurrent(this.#byLabels.callees, readHead)).flat();
  }

  /** Keeps a slot for a task from now on. When too many are remembered, only the first stay. */
  #keepSlotFor(task: string, order: string): void {
    if (this.#unreadable.includes(task)) return;
    const now = this.#clock.monotonic();
    this.#waiting.set(task, { order, until: now + KEPT_MS });
    if (this.#waiting.size < 2 * HEAD_SIZE) return;
    const current = [...this.#waiting].filter(([, { until }]) => until > now);
    current.sort(([, one], [, other]) => (one.order < other.order ? -1 : 1));
    this.#waiting.clear();
    for (const [id, kept] of current.slice(0, HEAD_SIZE)) this.#waiting.set(id, kept);
  }
}

/** Indexes freshly read tasks by id, carrying over each task's `until` from `before`. */
function toKeptSlots(calls: readonly WaitingCall[], before: KeptSlots): KeptSlots {
  return new Map(
    calls.map(({ id, order }) => [id, { order, until: before.get(id)?.until ?? NOT_YET }]),
  );
}
