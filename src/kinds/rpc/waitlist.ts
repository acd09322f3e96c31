/**
 * Runs in an agent, and gives its last free slots to tasks in the right order: by priority, then
 * age. A task's `order` is a string that sorts that way.
 *
 * Workers take tasks in parallel, so calls arrive in any order. Before a call begins, `claimTurn`
 * counts the tasks that should go first. If they outnumber the other free slots, the call is
 * refused, and the slots are kept for them, but not for long. With one slot, and A before B:
 *
 * - 0 s: B calls while A waits in the store. B is refused, and the slot is kept for A.
 * - 1 s: Normally A calls now, and begins.
 * - 5 s: If A has not come, as when it waits for a limit or a worker, B may begin. That holds even
 *   if other such tasks have come before B meanwhile: they all lose their slots (`#cutoff`).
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
const DENIED_MS = 29_900;

/** The `until` of a task whose time limit has not started, because it has held up no call yet. */
const NOT_YET = Number.POSITIVE_INFINITY;

/** A task's order, and until when a slot is kept for it. */
type KeptSlot = { readonly order: string; until: number };
/** By task id. */
type KeptSlots = Map<string, KeptSlot>;

/** The slots of an agent. */
export interface WaitlistSlots {
  /** The free slots, not counting that of the call which is to begin. */
  readonly free: number;
  has(task: string): boolean;
  /** On a drained node: whether a task could get a slot. */
  readonly isOpenTo?: (task: string) => Promise<boolean>;
}

/** Tracks the first tasks that wait for one agent. */
export class Waitlist {
  /**
   * Whether the agent's role in the store lets it use the keys under `expected/`. They list the
   * tasks for this agent that are still in a queue, or that a worker has just taken.
   */
  mayReadExpected = false;
  readonly #store: Store;
  readonly #agent: string;
  readonly #clock: Clock;
  readonly #node: NodeFacts;
  /**
   * The tasks that need this very agent: refused here, or seen in its own waitlist in the store.
   * They are remembered, because a task may be in no list while a worker takes or requeues it. A
   * task's time limit restarts each time it is refused or seen. In `#byLabels` and `#expected`, the
   * limit starts only when the task first holds up another task's call.
   */
  readonly #byName: KeptSlots = new Map();
  /** The first tasks in the waitlists of labels that this node has, as last read. */
  #byLabels: KeptSlots = new Map();
  /** The first tasks under `expected/`, which are on their way to this agent, as last read. */
  #expected: KeptSlots = new Map();
  /** The names of the label waitlists that match this node, and until when they are cached. */
  #labelLists = { names: [] as readonly string[], until: 0 };
  /** By task, since when it has been refused for earlier tasks. Cleared when a call begins. */
  readonly #heldUpSince = new Map<string, number>();
  /** Tasks that sort before this order have lost their slots. It is reset once none is left. */
  #cutoff = "";
  /** Tasks with unreadable records. The Beat never queues them, so no slot is kept for them. */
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
    this.#byLabels = toKeptSlots(labelled, this.#byLabels);
    return [...named, ...labelled].map(({ order }) => order).sort()[0];
  }

  /** Notes that a call was refused, and will come again. */
  noteRefusal({ task, order, mayMove: mayGoElsewhere }: CallRequest): void {
    if (order && !mayGoElsewhere) this.#keepSlotFor(task, order);
  }

  /** Resolves to true, and forgets the task, if its call may begin now. */
  async claimTurn({ task, order }: CallRequest, slots: WaitlistSlots): Promise<boolean> {
    if (order && slots.free < HEAD_SIZE) {
      const ahead = await this.#tasksAhead(order, slots);
      // A task may be in several lists.
      const aheadCount = new Set(ahead.map(([id]) => id)).size;
      if (aheadCount > slots.free) {
        const waitLeftMs = this.#holdUp(task, ahead);
        if (waitLeftMs > 0) return false;
        this.#cutoff = order;
      }
      // This call goes first, so the tasks behind it hold up nobody, and their time limit is reset.
      for (const other of this.#byLabels.values()) if (other.order > order) other.until = NOT_YET;
    }
    this.#heldUpSince.clear();
    this.#byName.delete(task);
    return true;
  }

  /** Starts the time limits of the tasks `ahead`. Returns how much longer `task` must yield. */
  #holdUp(task: string, ahead: readonly [string, KeptSlot][]): number {
    const now = this.#clock.monotonic();
    const since = this.#heldUpSince.get(task) ?? now;
    remember(this.#heldUpSince, task, since, HEAD_SIZE);
    for (const [, other] of ahead) other.until = Math.min(other.until, now + KEPT_MS);
    return since + KEPT_MS - now;
  }

  async #tasksAhead(order: string, slots: WaitlistSlots) {
    // Read the waitlists first: a task moves from a label waitlist to `expected/`, and reading in
    // the opposite order could miss it in both.
    await this.read().catch(() => {});
    await this.#readExpected().catch(() => {});
    const now = this.#clock.monotonic();
    const all = [...this.#byName, ...this.#byLabels, ...this.#expected].filter(
      ([id, other]) => other.until > now && !slots.has(id),
    );
    if (all.every(([, other]) => other.order >= this.#cutoff)) this.#cutoff = "";
    const ahead = all.filter(([, other]) => other.order >= this.#cutoff && other.order < order);
    const competes = await Promise.all(ahead.map(([id]) => slots.isOpenTo?.(id) ?? true));
    return ahead.filter((_, index) => competes[index]);
  }

  /**
   * Updates the list of unreadable tasks. compat(data): also deletes the `expected/` entries that
   * older workers left behind for tasks that have ended.
   */
  async tidy(): Promise<void> {
    const kept = [...this.#byName].filter(([, { until }]) => until > this.#clock.monotonic());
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
    const head = this.mayReadExpected
      ? await readExpected(this.#store, this.#agent, HEAD_SIZE)
      : [];
    const [expected, now] = [toKeptSlots(head, this.#expected), this.#clock.monotonic()];
    this.#expected = expected;
    const late = head.filter(
      ({ id, order }) => order < this.#cutoff || (expected.get(id)?.until ?? NOT_YET) <= now,
    );
    await forgetExpected(this.#store, late);
  }

  async #readLabelled(): Promise<WaitingCall[]> {
    if (this.#labelLists.until <= this.#clock.monotonic()) {
      const found = await readLabelWaitlists(this.#store).catch((error: unknown) => {
        if (!isEtaskError(error) || error.code !== "STORE_DENIED") throw error;
      });
      // compat(data): a waitlist without a method may be that of an older Beat, which releases
      // named tasks first.
      const matching = (found?.waitlists ?? []).filter(
        ({ selector }) => selector.method && selects(selector, this.#agent, this.#node),
      );
      const cacheMs = found ? (found.reads - 1) * WAITLISTS_CACHED_MS : DENIED_MS;
      const names = matching.map(({ callee }) => callee);
      this.#labelLists = { names, until: this.#clock.monotonic() + cacheMs };
    }
    const readHead = (name: string) => readWaitlist(this.#store, name, HEAD_SIZE);
    return (await mapConcurrent(this.#labelLists.names, readHead)).flat();
  }

  /** Keeps a slot for a task from now on. When too many are remembered, only the first stay. */
  #keepSlotFor(task: string, order: string): void {
    if (this.#unreadable.includes(task)) return;
    const now = this.#clock.monotonic();
    this.#byName.set(task, { order, until: now + KEPT_MS });
    if (this.#byName.size < 2 * HEAD_SIZE) return;
    const current = [...this.#byName].filter(([, { until }]) => until > now);
    current.sort(([, one], [, other]) => (one.order < other.order ? -1 : 1));
    this.#byName.clear();
    for (const [id, kept] of current.slice(0, HEAD_SIZE)) this.#byName.set(id, kept);
  }
}

/** Indexes freshly read tasks by id, carrying over each task's `until` from `previous`. */
function toKeptSlots(calls: readonly WaitingCall[], previous: KeptSlots): KeptSlots {
  return new Map(
    calls.map(({ id, order }) => [id, { order, until: previous.get(id)?.until ?? NOT_YET }]),
  );
}
