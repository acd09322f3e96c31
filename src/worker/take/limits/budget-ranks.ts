/**
 * Keeps expensive tasks from starving under a budget. A *budget* limits the total cost of the tasks
 * that start in a period. Without an order among waiting tasks, cheap ones would use all capacity
 * as soon as it appears, and an expensive one would wait forever.
 *
 * 1. When the first task of a subqueue (the tasks with the same limits and keys) does not fit a
 *    budget, it gets a *rank*: its priority, then the current time. It keeps that until it leaves
 *    the subqueue. Ranks exist only in memory.
 * 2. The budget's record in the store reserves capacity for the task with the best rank, so that
 *    other subqueues, queues and workers leave its cost unused (`broker/limits/budget.ts`).
 * 3. So a task waits either for capacity, or behind the task that has the reservation. A
 *    `PermitShortage` describes this: the name under which its subqueue is blocked, and until when.
 * 4. A task with several budgets asks for a reservation only in the first one that it does not fit.
 *    Reservations that it has in the others are extended.
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { Budget, Waiter } from "../../../broker/limits/budget.ts";
import type { BudgetLimit } from "../../../broker/limits/budget-cache.ts";
import type { BudgetChange, BudgetWriter } from "../../../broker/limits/budget-writer.ts";
import type { PermitShortage } from "../../../broker/limits/permit-cache.ts";
import { budgetWaiterOf, type ReadyEntry } from "../../../broker/moves/take.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";

/** Most ranks that are remembered; the oldest is dropped first. */
const RANKS_MAX = 100_000;

/**
 * The name under which subqueues are blocked until a budget has capacity for them. `semaphore`
 * identifies the budget: its limit and key.
 */
export function waitForCapacity(semaphore: string): string {
  return `${semaphore}#room`;
}

/**
 * The name under which subqueues are blocked behind the task that has a budget's reservation. It
 * differs from {@link waitForCapacity}, because only the first subqueue under each name is checked,
 * and that task's own subqueue must not be hidden behind them.
 */
export function waitForRank(semaphore: string): string {
  return `${semaphore}#behind`;
}

/** Ranks the tasks that wait for budgets in one worker. */
export class BudgetRanks {
  readonly #writer: BudgetWriter;
  readonly #clock: Clock;
  /** The ranks, by the key of each task's queue entry. */
  readonly #ranks = new Map<string, string>();
  /** Orders the ranks that are given within one millisecond. */
  #rankCount = 0;

  constructor(writer: BudgetWriter, clock: Clock) {
    this.#writer = writer;
    this.#clock = clock;
  }

  /** The rank of a task, as text that sorts; `undefined` unless it has had to wait for a budget. */
  rankOf({ key }: ReadyEntry): string | undefined {
    return this.#ranks.get(key);
  }

  /**
   * Describes a task to a budget, with its rank. A task that has not had to wait yet ranks last in
   * its priority.
   */
  waiterOf(entry: ReadyEntry): Waiter {
    const waiter = budgetWaiterOf(entry, this.#clock.now(), this.#rankCount);
    return { ...waiter, rank: this.rankOf(entry) ?? waiter.rank };
  }

  /** What a task waits for in the first budget that it does not fit; `undefined`: it fits all. */
  lackOf(limits: readonly BudgetLimit[], entry: ReadyEntry): PermitShortage | undefined {
    for (const limit of limits) {
      const lack = this.#lackIn(limit, this.waiterOf(entry));
      if (lack) return lack;
    }
    return undefined;
  }

  /** Ranks a task that must wait, and reserves capacity for it in the budget that `lack` names. */
  wait(limits: readonly BudgetLimit[], entry: ReadyEntry, lack: PermitShortage): void {
    // A task that has a rank keeps it, because `waiterOf` returns that.
    const waiter = this.waiterOf(entry);
    this.#rankCount += 1;
    this.#ranks.set(entry.key, waiter.rank);
    if (this.#ranks.size > RANKS_MAX) {
      const [oldest] = this.#ranks.keys();
      this.#ranks.delete(oldest as string);
    }
    for (const limit of limits) {
      this.#change(limit, (budget) => {
        // The task may have left its subqueue while this change waited for an earlier write.
        if (!this.#ranks.has(entry.key)) return;
        if (limit.name === lack.budget?.name) reserveCapacity(budget, waiter, limit.cost);
        else extendReservation(budget, waiter, limit.cost, lack.until);
      });
    }
  }

  /** Drops the rank of a task whose queue entry was deleted. */
  forget(key: string): void {
    this.#ranks.delete(key);
  }

  /** Called for a task that has left its subqueue. */
  cancelReservations(limits: readonly BudgetLimit[], { record }: ReadyEntry): void {
    for (const limit of limits) this.#change(limit, (budget) => budget.forget(record.id));
  }

  #lackIn(limit: BudgetLimit, waiter: Waiter): PermitShortage | undefined {
    const budget = this.#writer.cache.expected(limit, this.#clock.now());
    const fitsAt = budget.fitsAt(limit.cost, waiter);
    if (fitsAt <= budget.now) return undefined;
    const semaphore = semaphoreOf(limit);
    const ahead = budget.ahead(waiter);
    if (!ahead) return { semaphore: waitForCapacity(semaphore), until: fitsAt, budget: limit };
    // A reservation expires. If the task ahead has not started by then, this one may be next.
    const until = Math.min(fitsAt, ahead.until);
    return { semaphore: waitForRank(semaphore), until, budget: limit };
  }

  /**
   * Changes a stored budget in the background. A failure affects only the order, and the change is
   * made again at the next look at the subqueue.
   */
  #change(limit: BudgetLimit, change: BudgetChange<void>): void {
    this.#writer.change(limit, change).catch(() => {});
  }
}

/** Reserves capacity for a task until the time at which it fits, unless it fits already. */
function reserveCapacity(budget: Budget, waiter: Waiter, cost: number): void {
  const fitsAt = budget.fitsAt(cost);
  if (fitsAt > budget.now) budget.keepFor(waiter, cost, fitsAt);
}

/** Extends the task's reservation in this budget, if it has one, while it waits for another. */
function extendReservation(budget: Budget, waiter: Waiter, cost: number, until: number): void {
  if (budget.next?.id === waiter.id) budget.keepFor(waiter, cost, until);
}
