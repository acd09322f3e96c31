/**
 * The arithmetic of a budget: a rate limit in which each start of a task has a cost, such as 10,000
 * tokens (`rate.count`) per minute (`rate.perMs`). This file does no I/O.
 *
 * - A task is charged before a worker takes it, and only if the sum stays within `rate.count`. The
 *   charge is dated to the latest time at which its handler may begin, and counts for one period
 *   from then. So the costs of the starts in any period add up to at most `rate.count`.
 * - Starts within a hundredth of the period are merged into a `Slice`:
 *   `[time of the first, time of the last, summed cost]`. A slice counts as long as its last start.
 *   This bounds the size of the record, and leaves at most 1% of the budget unused.
 * - A charge returns a `CostShare`: `[first time of its slice, own time, own cost]`. A task can
 *   refund only its own shares.
 * - Cheap tasks must not starve an expensive one. So the budget keeps capacity for the waiting task
 *   that ranks first, `next`. Tasks of other subqueues must leave its cost unused, whatever their
 *   queue and worker. A subqueue is the waiting tasks of one queue with the same limits and keys.
 */
import { isFromAhead } from "../../base/time/clock.ts";
import type { Rate } from "../../base/time/rate.ts";
import type {
  BudgetRecord,
  CostShare,
  NextRecord,
  Slice,
} from "../../task/records/budget-record.ts";

const SLICES = 100;
/**
 * Capacity is kept for `next` this long after it could start, or for a tenth of the period if that
 * is more. Then it lapses, because the task may have no worker any more.
 */
const GRACE_MS_MIN = 2_000;

/**
 * A task that wants to start. `line` identifies its subqueue. `rank` orders it by priority and
 * waiting time; the lowest goes first.
 */
export type Waiter = Pick<NextRecord, "id" | "line" | "rank">;

/** One key's budget at one moment. Changes affect only this copy. */
export class Budget {
  readonly rate: Rate;
  readonly now: number;
  #slices: readonly Slice[];
  #next: NextRecord | undefined;

  constructor(record: BudgetRecord | undefined, rate: Rate, now: number) {
    const { slices = [], next } = record ?? {};
    this.rate = rate;
    this.now = now;
    this.#slices = slices.filter(([, last]) => last + rate.perMs > now);
    // `next` is dropped if it has lapsed or can never fit, or if its end lies so far in the future
    // that a clock must be wrong.
    const isLapsed = !next || next.until <= now || next.cost > rate.count;
    if (!isLapsed && !isFromAhead(next.until - rate.perMs - this.#graceMs, now)) this.#next = next;
  }

  /** The budget as it is stored. */
  get record(): BudgetRecord {
    const next = this.#next;
    return { perMs: this.rate.perMs, slices: this.#slices, ...(next && { next }) };
  }

  /** The sum of the costs that count. */
  get used(): number {
    return this.#slices.reduce((sum, [, , cost]) => sum + cost, 0);
  }

  /** The task for which capacity is kept. */
  get next(): NextRecord | undefined {
    return this.#next;
  }

  /** Returns `next` if the given task must leave capacity for it. */
  ahead({ id, line, rank }: Waiter): NextRecord | undefined {
    const next = this.#next;
    return next && next.id !== id && next.line !== line && next.rank <= rank ? next : undefined;
  }

  /**
   * When a task with this cost may start if nothing changes: `now`, later, or `Infinity` if never.
   * If another task is ahead of it, both costs must fit, or the other's reservation must lapse.
   */
  fitsAt(cost: number, waiter?: Waiter): number {
    const own = this.#capacityAt(cost);
    const ahead = waiter && this.ahead(waiter);
    return ahead ? Math.max(own, Math.min(ahead.until, this.#capacityAt(cost + ahead.cost))) : own;
  }

  /** Counts a cost for one period from `at`, whether or not it fits. */
  spend(cost: number, at: number): CostShare {
    if (cost === 0) return [at, at, 0];
    const near = this.#slices.find(([first]) => Math.abs(at - first) < this.rate.perMs / SLICES);
    const [first, last, sum] = near ?? [at, at, 0];
    const slice: Slice = [first, Math.max(last, at), sum + cost];
    const others = this.#slices.filter((each) => each !== near);
    this.#slices = [...others, slice].sort((a, b) => a[1] - b[1]);
    return [first, at, cost];
  }

  /** Refunds a share, unless its slice no longer counts. `next` may then fit, and lapse, sooner. */
  free([slice, , cost]: CostShare): void {
    this.#slices = this.#slices
      .map(([first, last, sum]): Slice => [first, last, first === slice ? sum - cost : sum])
      .filter(([, , sum]) => sum > 0);
    const next = this.#next;
    if (!next) return;
    this.#next = {
      ...next,
      until: Math.min(next.until, this.#capacityAt(next.cost) + this.#graceMs),
    };
  }

  /**
   * Makes a task that can start at `at` the `next` one, unless another task is ahead of it, or
   * enough capacity is kept for its subqueue already.
   */
  keepFor(waiter: Waiter, cost: number, at: number): void {
    const from = Math.min(at, this.now + this.rate.perMs);
    const next = this.#next;
    const isKept = next?.line === waiter.line && next.cost >= cost && next.until > from;
    if (isKept || this.ahead(waiter)) return;
    this.#next = { ...waiter, cost, until: from + this.#graceMs };
  }

  /** Stops keeping capacity for the task `id`, if it is `next`. */
  forget(id: string): void {
    if (this.#next?.id === id) this.#next = undefined;
  }

  get #graceMs(): number {
    return Math.max(GRACE_MS_MIN, Math.ceil(this.rate.perMs / 10));
  }

  /** When enough slices have expired for `cost` to fit. The slices are sorted oldest first. */
  #capacityAt(cost: number): number {
    let excess = this.used + cost - this.rate.count;
    if (excess <= 0) return this.now;
    for (const [, last, sum] of this.#slices) {
      excess -= sum;
      if (excess <= 0) return last + this.rate.perMs;
    }
    return Number.POSITIVE_INFINITY;
  }
}
