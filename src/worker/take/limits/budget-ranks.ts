/**
 * The order in which tasks get capacity in a budget. Without it, cheap tasks would use all capacity
 * as soon as it appears, and an expensive one would wait forever.
 *
 * 1. When the first task of a subqueue finds no capacity, it gets a rank: its priority, then that
 *    moment. It keeps the rank until it leaves its subqueue. Ranks exist only in the worker's
 *    memory.
 * 2. The stored budget keeps capacity for the task with the best rank, so that other subqueues,
 *    queues and workers leave its cost unused (`broker/limits/budget.ts`).
 * 3. So a task waits either for capacity, or behind that task.
 * 4. A task with several budgets asks only the first one that is short to keep capacity. Those that
 *    keep capacity for it already go on doing so.
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { Budget, Waiter } from "../../../broker/limits/budget.ts";
import type { BudgetLimit } from "../../../broker/limits/budget-cache.ts";
import type { BudgetChange, BudgetWriter } from "../../../broker/limits/budget-writer.ts";
import type { PermitLack } from "../../../broker/limits/permit-cache.ts";
import { type ReadyEntry, waiterOf } from "../../../broker/moves/take.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";

/** Most ranks that are remembered; the oldest is dropped first. */
const RANKS_MAX = 100_000;

/** The name under which subqueues wait until a budget has capacity for them. */
export function waitForCapacity(semaphore: string): string {
  return `${semaphore}#room`;
}

/**
 * The name under which subqueues wait behind the task for which a budget keeps capacity. Only the
 * first subqueue of a name is checked, so these must not share a name with that task's subqueue.
 */
export function waitForRank(semaphore: string): string {
  return `${semaphore}#behind`;
}

/** Ranks the tasks that wait for budgets in one worker. */
export class BudgetRanks {
  readonly #writer: BudgetWriter;
  readonly #clock: Clock;
  /** By the key of the ready entry. */
  readonly #ranks = new Map<string, string>();
  /** Orders the ranks that are given within one millisecond. */
  #rankCount = 0;

  constructor(writer: BudgetWriter, clock: Clock) {
    this.#writer = writer;
    this.#clock = clock;
  }

  /** The position in taking order of a task that has found no capacity. */
  rankOf({ key }: ReadyEntry): string | undefined {
    return this.#ranks.get(key);
  }

  /**
   * A task with its rank, which is the last of its priority unless it has found no capacity before.
   */
  waiterOf(entry: ReadyEntry): Waiter {
    const waiter = waiterOf(entry, this.#clock.now(), this.#rankCount);
    return { ...waiter, rank: this.rankOf(entry) ?? waiter.rank };
  }

  /** What a task waits for in the first budget that it does not fit; `undefined`: it fits all. */
  lack(limits: readonly BudgetLimit[], entry: ReadyEntry): PermitLack | undefined {
    for (const limit of limits) {
      const lack = this.#lackIn(limit, this.waiterOf(entry));
      if (lack) return lack;
    }
    return undefined;
  }

  /** Ranks a task that has this `lack`, and makes its budgets keep capacity for it. */
  wait(limits: readonly BudgetLimit[], entry: ReadyEntry, lack: PermitLack): void {
    const waiter = this.#rank(entry);
    for (const limit of limits) {
      this.#change(limit, (budget) => {
        // The task may have left its subqueue while this change waited for an earlier write.
        if (!this.#ranks.has(entry.key)) return;
        if (limit.name === lack.budget?.name) keepCapacity(budget, waiter, limit.cost);
        else extendKeptCapacity(budget, waiter, limit.cost, lack.until);
      });
    }
  }

  /** Forgets the rank of a ready entry that was deleted. */
  forget(key: string): void {
    this.#ranks.delete(key);
  }

  /** Keeps no more capacity for a task that has left its subqueue. */
  left(limits: readonly BudgetLimit[], { record }: ReadyEntry): void {
    for (const limit of limits) this.#change(limit, (budget) => budget.forget(record.id));
  }

  #lackIn(limit: BudgetLimit, waiter: Waiter): PermitLack | undefined {
    const budget = this.#writer.cache.expected(limit, this.#clock.now());
    const fitsAt = budget.fitsAt(limit.cost, waiter);
    if (fitsAt <= budget.now) return undefined;
    const semaphore = semaphoreOf(limit);
    const ahead = budget.ahead(waiter);
    if (!ahead) return { semaphore: waitForCapacity(semaphore), until: fitsAt, budget: limit };
    // If the task ahead lets its time pass, this one may be next.
    const until = Math.min(fitsAt, ahead.until);
    return { semaphore: waitForRank(semaphore), until, budget: limit };
  }

  /** Gives a task a rank, unless it has one. */
  #rank(entry: ReadyEntry): Waiter {
    const waiter = this.waiterOf(entry);
    this.#rankCount += 1;
    this.#ranks.set(entry.key, waiter.rank);
    if (this.#ranks.size > RANKS_MAX) {
      const [oldest] = this.#ranks.keys();
      this.#ranks.delete(oldest as string);
    }
    return waiter;
  }

  /** A failure affects only the order, and the next look at the subqueue makes up for it. */
  #change(limit: BudgetLimit, change: BudgetChange<void>): void {
    this.#writer.change(limit, change).catch(() => {});
  }
}

/** Keeps capacity for a task until it fits, unless it does by now. */
function keepCapacity(budget: Budget, waiter: Waiter, cost: number): void {
  const fitsAt = budget.fitsAt(cost);
  if (fitsAt > budget.now) budget.keepFor(waiter, cost, fitsAt);
}

/** If the budget keeps capacity for a task, it goes on while the task waits for another budget. */
function extendKeptCapacity(budget: Budget, waiter: Waiter, cost: number, until: number): void {
  if (budget.next?.id === waiter.id) budget.keepFor(waiter, cost, until);
}
