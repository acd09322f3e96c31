/**
 * The arithmetic of a budget: a rate limit in which each start counts with its cost.
 *
 * - A start is charged before its take, and dated to the latest time at which its handler may
 *   begin. It counts for one period from then, and is charged only if the sum stays within the
 *   number. So the costs of the starts in any period add up to at most the number.
 * - Starts within a hundredth of the period share a slice, which counts as long as the last one.
 *   This bounds the record, and leaves at most 1% of the budget unused.
 * - A task frees only the shares that it has added.
 * - The task that has waited longest for capacity is `next`. Tasks of other subqueues must leave
 *   its cost unused, whatever their queue and worker.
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
/** The next task has this long to start once it fits, or a tenth of the period if that is more. */
const GRACE_MS_MIN = 2_000;

/** A task that wants to start. */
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

  /** The task for which `waiter` must leave capacity. */
  ahead({ id, line, rank }: Waiter): NextRecord | undefined {
    const next = this.#next;
    return next && next.id !== id && next.line !== line && next.rank <= rank ? next : undefined;
  }

  /** When a task may start if nothing changes: `now`, later, or `Infinity`. */
  fitsAt(cost: number, waiter?: Waiter): number {
    const own = this.#fitsAt(cost);
    const ahead = waiter && this.ahead(waiter);
    return ahead ? Math.max(own, Math.min(ahead.until, this.#fitsAt(cost + ahead.cost))) : own;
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

  /** Takes a share back, unless its slice no longer counts. */
  free([slice, , cost]: CostShare): void {
    this.#slices = this.#slices
      .map(([first, last, sum]): Slice => [first, last, first === slice ? sum - cost : sum])
      .filter(([, , sum]) => sum > 0);
    const next = this.#next;
    if (!next) return;
    this.#next = { ...next, until: Math.min(next.until, this.#fitsAt(next.cost) + this.#graceMs) };
  }

  /** Keeps capacity for a task that can start at `at`, unless another one is ahead of it. */
  keepFor(waiter: Waiter, cost: number, at: number): void {
    const from = Math.min(at, this.now + this.rate.perMs);
    const next = this.#next;
    const isKept = next?.line === waiter.line && next.cost >= cost && next.until > from;
    if (isKept || this.ahead(waiter)) return;
    this.#next = { ...waiter, cost, until: from + this.#graceMs };
  }

  /** Keeps no more capacity for a task. */
  forget(id: string): void {
    if (this.#next?.id === id) this.#next = undefined;
  }

  get #graceMs(): number {
    return Math.max(GRACE_MS_MIN, Math.ceil(this.rate.perMs / 10));
  }

  #fitsAt(cost: number): number {
    let excess = this.used + cost - this.rate.count;
    if (excess <= 0) return this.now;
    for (const [, last, sum] of this.#slices) {
      excess -= sum;
      if (excess <= 0) return last + this.rate.perMs;
    }
    return Number.POSITIVE_INFINITY;
  }
}
