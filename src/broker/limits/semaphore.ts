/**
 * The in-memory bookkeeping of the permits of one limit, for one of its keys.
 *
 * A limit of three has the permits 0, 1 and 2, and a task needs one to run. Most permits count
 * until they are freed. The permit of a rate limit, called a "start", counts for the limit's period
 * (`perMs`) from its time. It stays here afterwards, until it is reused or deleted.
 */

import type { Revision } from "../../store/store.ts";

/**
 * - `issued`: the store has the permit.
 * - `reserved`: a take of this process that has not ended yet is to write it.
 * - `contested`: the store has issued it, perhaps to another worker, while it was reserved. If it
 *   is freed before the take ends, it is `reserved` again. Otherwise the next task would get it,
 *   and overtake the one whose take is refused.
 */
type PermitStatus = "issued" | "reserved" | "contested";

/** A permit that is not free. */
export interface HeldPermit {
  readonly status: PermitStatus;
  /** The revision that last wrote its entry in the store; 0 if it has no entry yet. */
  readonly revision: Revision;
  /** For a start: the latest time at which the task has started. */
  readonly at?: number | undefined;
  /** Held by an idle-priority task, which gives it back when other tasks wait for it. */
  readonly isPreemptible?: boolean;
  /** For a reservation that reuses an expired start: the time of that start. */
  readonly replacedAt?: number | undefined;
}

/** The permits of one key of a limit that are issued or reserved, by number. */
export class Semaphore {
  readonly #held = new Map<number, HeldPermit>();
  #highestEverHeld = -1;
  /** Offset of the search for a free permit. Workers use different ones to avoid collisions. */
  #searchOffset: number;
  #reserved = 0;
  #preemptible = 0;
  #starts = 0;

  constructor(searchOffset: number) {
    this.#searchOffset = searchOffset;
  }

  get isEmpty(): boolean {
    return this.#held.size === 0;
  }

  /** All permits, including expired starts. */
  get held(): ReadonlyMap<number, HeldPermit> {
    return this.#held;
  }

  /** Number of held permits, without those of starts. */
  get running(): number {
    return this.#held.size - this.#starts;
  }

  /** Number of permits that are reserved and not taken yet. */
  get reserved(): number {
    return this.#reserved;
  }

  /** Number of permits that idle tasks will give back. */
  get preemptible(): number {
    return this.#preemptible;
  }

  hold(number: number, held: HeldPermit): void {
    this.#updateCounters(number, held);
    this.#held.set(number, held);
    if (number > this.#highestEverHeld) this.#highestEverHeld = number;
  }

  free(number: number): void {
    this.#updateCounters(number, undefined);
    this.#held.delete(number);
  }

  /** Adjusts the counters for replacing the permit `number` by `held`. */
  #updateCounters(number: number, held: HeldPermit | undefined): void {
    const before = this.#held.get(number);
    this.#reserved += Number(held?.status === "reserved") - Number(before?.status === "reserved");
    this.#preemptible += (held?.isPreemptible ? 1 : 0) - (before?.isPreemptible ? 1 : 0);
    this.#starts += (held?.at === undefined ? 0 : 1) - (before?.at === undefined ? 0 : 1);
  }

  /**
   * How many permits with the number `from` or higher count now. A start counts for `perMs`.
   * Without `perMs`, as for a limit of running tasks, starts do not count.
   */
  count(from: number, perMs: number | undefined, now: number): number {
    if (from > this.#highestEverHeld) return 0;
    if (from === 0 && perMs === undefined) return this.running;
    let count = 0;
    for (const number of this.#held.keys()) {
      if (number >= from && this.#isInUse(number, perMs, now)) count += 1;
    }
    return count;
  }

  /**
   * Whether a blocked permit is held, in which case no permit may be issued. After a limit was
   * lowered to `count`, each permit that is still held above it blocks one of the highest below it.
   * For example, if a limit went from 5 to 3 and permit 4 is held, then permit 2 is blocked.
   */
  holdsBlocked(count: number, perMs: number | undefined, now: number): boolean {
    const above = this.count(count, perMs, now);
    return above > 0 && this.count(count - above, perMs, now) > above;
  }

  /** Revision that last wrote a permit; 0 if it is free. */
  revisionOf(number: number): Revision {
    return this.#held.get(number)?.revision ?? 0;
  }

  #isInUse(number: number, perMs: number | undefined, now: number): boolean {
    const held = this.#held.get(number);
    if (held === undefined) return false;
    if (held.at === undefined) return true;
    return perMs !== undefined && held.at + perMs > now;
  }

  /** The number of a permit below `end` that is free or expired; `undefined` if there is none. */
  choose(end: number, perMs: number | undefined, now: number): number | undefined {
    for (let step = 0; step < end; step += 1) {
      const number = (this.#searchOffset + step) % end;
      if (this.#isInUse(number, perMs, now)) continue;
      if (!this.isEmpty) this.#searchOffset = number + 1;
      return number;
    }
    return undefined;
  }

  /** When the first start stops counting; `Infinity` if the limit has no period. */
  nextExpiry(perMs: number | undefined): number {
    let next = Number.POSITIVE_INFINITY;
    if (perMs === undefined) return next;
    for (const { at = 0 } of this.#held.values()) if (at > 0) next = Math.min(next, at + perMs);
    return next;
  }
}
