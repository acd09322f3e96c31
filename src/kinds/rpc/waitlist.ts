/**
 * Gives an agent's last free slots to its tasks in *order*: by priority, then age.
 *
 * Workers take tasks in parallel, so calls arrive in any order. The store knows the earlier ones:
 * those that wait in the agent's waitlist (`call/`), and those that are on their way (`expected/`).
 * A task whose producer did not know its agent is in neither while it is taken or given back, so
 * the agent also remembers those that it has refused or seen in the waitlist. It does not remember
 * a task that may go to another node: that counts only while it is in a waitlist by labels, or
 * reserved here.
 *
 * A slot is kept free for an earlier task for at most {@link KEPT_MS}. That bounds how long a task
 * that waits for a limit or a worker, or is cancelled meanwhile, holds up the others. If a call has
 * been held up that long by a succession of such tasks, all that come before it lose their slots.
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
/** Most tasks whose slots are kept. With more free slots, all of these can start anyway. */
const HEAD_SIZE = CONTESTED_SLOTS;
/**
 * If it takes several reads to find the waitlists by labels, they are cached this long for each.
 */
const WAITLISTS_CACHED_MS = 100;
/** How soon a role that lacks access to those waitlists is tried again. */
const DENIED_MS = 30_000;

/** The `until` of a task whose time starts only when it first holds up another one. */
const NOT_YET = Number.POSITIVE_INFINITY;

/** Tasks by id, with their order and until when their slot is kept. */
type Kept = Map<string, { readonly order: string; until: number }>;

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
  readonly #waiting: Kept = new Map();
  #expected: Kept = new Map();
  readonly #node: NodeFacts;
  /** The waitlists by labels that select this node, and their first tasks. */
  #byLabels = { callees: [] as readonly string[], until: 0 };
  #labelled: Kept = new Map();
  /** The calls that were refused for earlier tasks since the last admission, and since when. */
  readonly #heldUp = new Map<string, number>();
  /** Tasks before this order have lost their slots, as long as any of them is seen. */
  #cutoff = "";
  /** The Beat neither releases nor removes these tasks, so no slot is kept for them. */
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
    for (const { id, order } of named) this.#keep(id, order);
    this.#labelled = keptOf(labelled, this.#labelled);
    return [...named, ...labelled].map(({ order }) => order).sort()[0];
  }

  /** Notes that a call was refused, and will come again. */
  refused({ task, order, mayMove }: CallRequest): void {
    if (order && !mayMove) this.#keep(task, order);
  }

  /** Whether a call that has a slot may go next. If so, its task leaves the waitlist. */
  async admits({ task, order }: CallRequest, slots: WaitlistSlots): Promise<boolean> {
    if (order && slots.free < HEAD_SIZE) {
      const before = await this.#tasksAhead(order, slots);
      const now = this.#clock.monotonic();
      if (new Map(before).size > slots.free) {
        const since = this.#heldUp.get(task) ?? now;
        remember(this.#heldUp, task, since, HEAD_SIZE);
        for (const [, other] of before) other.until = Math.min(other.until, now + KEPT_MS);
        if (now < since + KEPT_MS) return false;
        this.#cutoff = order;
      }
      // The tasks behind this one hold up no slot for now.
      for (const other of this.#labelled.values()) if (other.order > order) other.until = NOT_YET;
    }
    this.#heldUp.clear();
    this.#waiting.delete(task);
    return true;
  }

  /** The earlier tasks for which a slot is kept. */
  async #tasksAhead(order: string, slots: WaitlistSlots) {
    // In this order, because a task with labels that leaves its waitlist becomes an expected one.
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
   * Finds unreadable tasks. compat(data): deletes entries that older workers left of ended tasks.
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
    const [expected, now] = [keptOf(head, this.#expected), this.#clock.monotonic()];
    this.#expected = expected;
    const late = head.filter(
      ({ id, order }) => order < this.#cutoff || (expected.get(id)?.until ?? NOT_YET) <= now,
    );
    await forgetExpected(this.#store, late);
  }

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

  #keep(task: string, order: string): void {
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

/** The slots of these tasks, with the times that they had before. */
function keptOf(calls: readonly WaitingCall[], before: Kept): Kept {
  return new Map(
    calls.map(({ id, order }) => [id, { order, until: before.get(id)?.until ?? NOT_YET }]),
  );
}
