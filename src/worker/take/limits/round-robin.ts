/**
 * Serves keyed subqueues round-robin: one that was served goes behind all that waited by then.
 * Plain subqueues are not affected.
 *
 * The order is not stored, so a new worker cannot know which keys of a backlog were served last. By
 * age, each deploy would serve the same ones first. So a key with several waiting tasks starts at a
 * random position, its `lot`. A key with a single task cannot be served twice, and keeps its
 * position by age. Each worker puts all lots either before or behind those, so neither kind always
 * waits.
 *
 * Two workers may take from a subqueue before either sees the other's take. The subqueue is then
 * skipped once, so that it does not get more than its share.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import { readyLevel, sequenceFloor } from "../../../task/keys/ready-keys.ts";
import type { LimitNumber, LimitRecord } from "../../../task/records/limit-record.ts";

/** The round-robin state that all subqueues with the same first key share. */
interface Rotation {
  readonly group: string;
  /** The position that it got when it was last served. */
  after: string;
  /** Its random position until it is first served, if one was drawn. */
  lot?: string;
  /** The serial number and the monotonic time of its last service. */
  last?: { readonly number: number; readonly at: number };
  /** It was served twice in this round. */
  isAhead?: boolean;
  served: number;
  subqueues: number;
}

/** A subqueue, and the rotation that it shares with others. */
export interface SubqueueName {
  /** Prefix of the keys of all its tasks. */
  readonly key: string;
  /** Distinguishes it from every other subqueue. */
  readonly tieBreak: string;
  readonly rotation: Rotation;
  /** See {@link areKeyed}. */
  readonly isKeyed: boolean;
}

/**
 * Whether tasks with these limits go round-robin. A paid rate looks like `ready`, but has a cost.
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
  /** Sequences below this belong to the backlog that the worker has found. */
  readonly #backlogEnd: string;
  /** The time in the positions of all lots. */
  #lotsAt: string | undefined;
  #named = 0;
  #serial = 0;
  /** The time of the last service, encoded as in sequences. */
  #time = { ms: -1, text: "" };

  constructor(runtime: Runtime, numberOf: (limit: LimitRecord) => LimitNumber) {
    this.#runtime = runtime;
    this.#backlogEnd = sequenceFloor(Math.max(0, Math.floor(runtime.clock.now()) - BACKLOG_MS));
    this.#numberOf = numberOf;
  }

  /** Adds a subqueue to the round-robin; `undefined` if its tasks have no limits. */
  begin(key: string, limits: readonly LimitRecord[]): SubqueueName | undefined {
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
    this.#named += 1;
    return { key, tieBreak: this.#named.toString(36), rotation, isKeyed };
  }

  /** Removes a subqueue that is empty or forgotten. */
  end({ rotation }: SubqueueName): void {
    rotation.subqueues -= 1;
    if (rotation.subqueues === 0) this.#rotations.delete(rotation.group);
  }

  /**
   * Notes a subqueue that was read with so many `tasks`, the first of which has this `sequence`.
   */
  found({ rotation, isKeyed }: SubqueueName, sequence: string, tasks: number): void {
    const isSingle = tasks === 1 && rotation.subqueues === 1;
    if (!isKeyed || isSingle || sequence >= this.#backlogEnd) return;
    const { random } = this.#runtime;
    this.#lotsAt ??= random.next() < 0.5 ? sequenceFloor(0) : this.#backlogEnd;
    rotation.lot ??= `${this.#lotsAt}${SERIAL_MIN + Math.floor(random.next() * SERIAL_MIN)}`;
  }

  /** Like {@link had}, for a take that may be refused. Returns a function that undoes it. */
  tries(subqueue: SubqueueName, limits: readonly LimitRecord[]): () => void {
    const { rotation } = subqueue;
    const { after, served } = rotation;
    this.had(subqueue, limits);
    return () => {
      // Of several refused takes, the first one counts.
      if (rotation.after < after || (rotation.after === after && rotation.served < served)) return;
      delete rotation.last;
      rotation.isAhead = false;
      rotation.after = after;
      rotation.served = served;
    };
  }

  /** Like {@link had}, for another worker's take while `others` subqueues could start a task. */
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

  /** Notes a start from the subqueue. It goes to the back, unless its `ready` limit allows more. */
  had({ rotation, isKeyed }: SubqueueName, limits: readonly LimitRecord[] = []): void {
    if (!isKeyed) return;
    const fair = limits.find(({ kind }) => kind === "ready");
    rotation.served += 1;
    if (fair && rotation.served < this.#numberOf(fair).count) return;
    rotation.served = 0;
    this.#serial += 1;
    rotation.last = { number: this.#serial, at: this.#runtime.clock.monotonic() };
    const ms = this.#runtime.clock.now();
    if (this.#time.ms !== ms) this.#time = { ms, text: sequenceFloor(ms) };
    rotation.after = `${this.#time.text}${SERIAL_MIN + this.#serial}`;
  }
}

/**
 * The position of a subqueue: that of its first task (`order`), or of its last service if later, or
 * its lot. Within a rotation, the subqueue with the oldest task is first.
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
