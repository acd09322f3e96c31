/**
 * A budget is a rate limit in which each start has a cost, such as 10,000 tokens per minute. The
 * store has one record of recent costs for each limit and key, a pair called `semaphore` here.
 *
 * A process caches these records to decide which tasks can start. When it picks a task, it first
 * reserves the cost in this cache, so that its next decision allows for it. Then it charges the
 * cost in the store, and ends the reservation.
 */

import type { Rate } from "../../base/time/rate.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { semaphoreOf } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { type BudgetRecord, decodeBudget } from "../../task/records/budget-record.ts";
import type { LimitNumber, LimitRecord } from "../../task/records/limit-record.ts";
import { Budget } from "./budget.ts";

/** A task's limit that is a budget. */
export type BudgetLimit = LimitRecord & { readonly cost: number };

/** Whether a limit of a task is a budget: a rate limit with a cost. */
export function isBudget(limit: LimitRecord): limit is BudgetLimit {
  return limit.kind === "starts" && limit.cost !== undefined;
}

interface CachedBudget {
  readonly record: BudgetRecord | undefined;
  readonly revision: Revision;
}

/** A local, possibly stale cache of budgets, with the costs that are about to be charged. */
export class BudgetCache {
  /** Returns the amount and period that are in force for a limit. */
  readonly #numberOf: (limit: LimitRecord) => LimitNumber;
  readonly #budgets = new Map<string, CachedBudget>();
  readonly #reserved = new Map<string, number>();

  constructor(numberOf: (limit: LimitRecord) => LimitNumber) {
    this.#numberOf = numberOf;
  }

  /**
   * Records a budget's entry as of `revision`, unless a newer one is known. `undefined` means that
   * it has no entry. A damaged entry counts as an unused budget.
   */
  note(
    semaphore: string,
    entry: Pick<Entry, "key" | "value"> | undefined,
    revision: Revision,
  ): void {
    if (revision <= this.revisionOf(semaphore)) return;
    if (entry) this.#budgets.set(semaphore, { record: readOr(entry, decodeBudget), revision });
    else this.#budgets.delete(semaphore);
  }

  /** Forgets the record of one budget, or all records; reservations stay. */
  clear(semaphore?: string): void {
    if (semaphore === undefined) this.#budgets.clear();
    else this.#budgets.delete(semaphore);
  }

  /** The revision that last wrote a budget; 0 if it has no record. */
  revisionOf(semaphore: string): Revision {
    return this.#budgets.get(semaphore)?.revision ?? 0;
  }

  /** A budget as it is stored. */
  stored(limit: LimitRecord, now: number): Budget {
    const { record } = this.#budgets.get(semaphoreOf(limit)) ?? {};
    return new Budget(record, this.#numberOf(limit) as Rate, now);
  }

  /** A budget as it will be once the reserved costs are charged. */
  expected(limit: LimitRecord, now: number): Budget {
    const budget = this.stored(limit, now);
    budget.spend(this.#reserved.get(semaphoreOf(limit)) ?? 0, now);
    return budget;
  }

  /** Adds to the reserved cost of a budget; a negative cost ends a reservation. */
  reserve(semaphore: string, cost: number): void {
    const sum = (this.#reserved.get(semaphore) ?? 0) + cost;
    if (sum > 0) this.#reserved.set(semaphore, sum);
    else this.#reserved.delete(semaphore);
  }
}
