/**
 * Lets the keys of a limit take turns, so that one customer's backlog does not delay the others.
 *
 * A *subqueue* holds the waiting tasks with the same limits and keys. It is *keyed* if a limit has
 * a key or is a `ready` limit. Subqueues are sorted by a *position*, text that {@link sortKeyOf}
 * builds from the priority and the *sequence* (a ULID, so the age) of their first task. When a
 * keyed subqueue is *served*, that is, starts a task, its position moves to the current time,
 * behind all that waited by then. Other subqueues are not affected.
 *
 * The order is not stored, so a new worker cannot know which keys of a backlog were served last. If
 * it went by age, each deploy would serve the same keys first. So a key with several old tasks
 * starts at a random position, its `lot`. A key with a single task cannot be served twice, and
 * keeps its position by age. Each worker decides at random whether all lots go before or behind
 * those single tasks, so neither kind always waits.
 *
 * Two workers may take from a subqueue before either sees the other's take. The subqueue is then
 * skipped once, so that it does not get more than its share.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import { readyLevel, sequenceFloor } from "../../../task/keys/ready-keys.ts";
import type { LimitNumber, LimitRecord } from "../../../task/records/limit-record.ts";

/**
 * The round-robin state of one key. Subqueues share it if they take turns by the same limit and
 * key, and differ only in their other limits.
 */
interface Rotation {
  /** That limit and key. A subqueue that is not keyed is a group of its own. */
  readonly group: string;
  /** The position that it got when it was last served; "" if it has not been served. */
  after: string;
  /** Its random position until it is first served, if one was drawn. */
  lot?: string;
  /** The serial number and the monotonic time of its last service. */
  last?: { readonly number: number; readonly at: number };
  /** It was served twice in this round, and will be skipped once. */
  isAhead?: boolean;
  /** The tasks that it has started in its current turn. `ready: 5` allows five in a row. */
  served: number;
  /** The number of subqueues that share it. */
  subqueues: number;
}

/** A subqueue, and the rotation that it shares with others. */
export interface SubqueueName {
  /** The prefix of the store keys of all its tasks. */
  readonly key: string;
  /** Appended to its position, so that no two subqueues have the same one. */
  readonly tieBreak: string;
  readonly rotation: Rotation;
  /** See {@link areKeyed}. */
  readonly isKeyed: boolean;
}

/**
 * Whether tasks with these limits go round-robin. A `ready` limit with a cost does not count: it is
 * only the placeholder for a rate limit or budget that a workflow has paid already.
 */
export function areKeyed(limits: readonly LimitRecord[]): boolean {
  return limits.some(
    ({ key, kind, cost }) => key !== undefined || (kind === "ready" && cost === undefined),
  );
}

/** The first serial number: numbers have 16 digits, so they sort as text. */
const SERIAL_MIN = 1_000_000_000_000_000;
/** A task that is this much older than the worker's view of the subqueues is part of a backlog. */
const BACKLOG_MS = 10_000;
/** Takes within this time may have been chosen without knowledge of each other. */
const AT_ONCE_MS = 1_000;

/** The round-robin of one queue's subqueues, as one worker has seen it. */
export class RoundRobin {
  readonly #runtime: Runtime;
  readonly #numberOf: (limit: LimitRecord) => LimitNumber;
  readonly #rotations = new Map<string, Rotation>();
  /** Sequences below this one belong to the backlog that was there when the worker started. */
  readonly #backlogEnd: string;
  /** The time with which all lots begin: 0 to go before the backlog, or its end to go behind it. */
  #lotsAt: string | undefined;
  #subqueuesAdded = 0;
  /** Counts the turns, and orders those within one millisecond. */
  #serial = 0;
  /** Caches the time of the last turn, encoded as in sequences. */
  #time = { ms: -1, text: "" };

  constructor(runtime: Runtime, numberOf: (limit: LimitRecord) => LimitNumber) {
    this.#runtime = runtime;
    this.#backlogEnd = sequenceFloor(Math.max(0, Math.floor(runtime.clock.now()) - BACKLOG_MS));
    this.#numberOf = numberOf;
  }

  /** Adds a subqueue to the round-robin; `undefined` if its tasks have no limits. */
  begin(key: string, limits: readonly LimitRecord[]): SubqueueName | undefined {
    // The limit whose keys take turns: a `ready` limit, or else the first one with a key.
    const first =
      limits.find(({ kind }) => kind === "ready") ??
      limits.find(({ key }) => key !== undefined) ??
      limits[0];
    if (!first) return undefined;
    const isKeyed = areKeyed(limits);
    const group = isKeyed ? semaphoreOf(first) : key;
    const rotation = this.#rotations.get(group) ?? { group, after: "", served: 0, subqueues: 0 };
    rotation.subqueues += 1;
    this.#rotations.set(group, rotation);
    this.#subqueuesAdded += 1;
    return { key, tieBreak: this.#subqueuesAdded.toString(36), rotation, isKeyed };
  }

  /** Removes a subqueue from the round-robin. */
  end({ rotation }: SubqueueName): void {
    rotation.subqueues -= 1;
    if (rotation.subqueues === 0) this.#rotations.delete(rotation.group);
  }

  /**
   * Called when a listing has found a subqueue with this many `tasks`, the first of which has this
   * `sequence`. Draws a lot if it is keyed and part of the backlog, and has several tasks or shares
   * its rotation.
   */
  found({ rotation, isKeyed }: SubqueueName, sequence: string, tasks: number): void {
    const isSingle = tasks === 1 && rotation.subqueues === 1;
    if (!isKeyed || isSingle || sequence >= this.#backlogEnd) return;
    const { random } = this.#runtime;
    this.#lotsAt ??= random.next() < 0.5 ? sequenceFloor(0) : this.#backlogEnd;
    rotation.lot ??= `${this.#lotsAt}${SERIAL_MIN + Math.floor(random.next() * SERIAL_MIN)}`;
  }

  /**
   * Counts a start like {@link had}, before the store has confirmed that this worker gets the task.
   * Returns a function that undoes it.
   */
  tries(subqueue: SubqueueName, limits: readonly LimitRecord[]): () => void {
    const { rotation } = subqueue;
    const { after, served } = rotation;
    this.had(subqueue, limits);
    return () => {
      // If several takes are refused, the state from before the first one must win. So do nothing
      // if the rotation has been set back further already.
      if (rotation.after < after || (rotation.after === after && rotation.served < served)) return;
      delete rotation.last;
      rotation.isAhead = false;
      rotation.after = after;
      rotation.served = served;
    };
  }

  /**
   * Counts a start by another worker, like {@link had}. `others` is the number of other subqueues
   * that could start a task. If this subqueue's last turn was only a moment ago, and fewer than
   * half of the others have been served since, it was served twice and will be skipped once.
   */
  hadElsewhere(subqueue: SubqueueName, limits: readonly LimitRecord[], others: number): void {
    const { last } = subqueue.rotation;
    this.had(subqueue, limits);
    if (!last || last === subqueue.rotation.last) return;
    const isSameRound = this.#serial - last.number - 1 < others / 2;
    const isAtOnce = this.#runtime.clock.monotonic() - last.at < AT_ONCE_MS;
    if (isSameRound && isAtOnce) subqueue.rotation.isAhead = true;
  }

  /** Skips a subqueue that was served twice in the last round. Returns whether it did. */
  skips(subqueue: SubqueueName): boolean {
    if (!subqueue.rotation.isAhead) return false;
    subqueue.rotation.isAhead = false;
    this.had(subqueue);
    delete subqueue.rotation.last;
    return true;
  }

  /**
   * Counts a start from the subqueue. The subqueue then goes to the back, unless its `ready` limit
   * allows more starts in a row.
   */
  had({ rotation, isKeyed }: SubqueueName, limits: readonly LimitRecord[] = []): void {
    if (!isKeyed) return;
    const readyLimit = limits.find(({ kind }) => kind === "ready");
    rotation.served += 1;
    if (readyLimit && rotation.served < this.#numberOf(readyLimit).count) return;
    rotation.served = 0;
    this.#serial += 1;
    rotation.last = { number: this.#serial, at: this.#runtime.clock.monotonic() };
    const ms = this.#runtime.clock.now();
    if (this.#time.ms !== ms) this.#time = { ms, text: sequenceFloor(ms) };
    rotation.after = `${this.#time.text}${SERIAL_MIN + this.#serial}`;
  }
}

/**
 * The position of a subqueue, given the priority and age (`order`) of its first task. The priority
 * always comes first. Then comes the lot, if the subqueue has one and was not served yet. Otherwise
 * it is the age of the task, or the time of the last turn if that is later. Among subqueues that
 * share a rotation, the one with the oldest task is first.
 */
export function sortKeyOf(
  order: string,
  { tieBreak, rotation: { after, lot } }: SubqueueName,
): string {
  const level = readyLevel(order);
  if (lot !== undefined && after === "") return `${level}${lot}${order}${tieBreak}`;
  const since = order.slice(level.length);
  return `${level}${after > since ? after : ""}${since}${tieBreak}`;
}
