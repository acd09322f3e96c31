/**
 * The order in which tasks get room in a budget: by priority, then by the time at which each, as
 * the first of its line, found no room. The first one is recorded in the budget, so that workers of
 * other queues leave room for it too (`broker/limits/budget.ts`).
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { Waiter } from "../../../broker/limits/budget.ts";
import type { BudgetLimit } from "../../../broker/limits/budget-book.ts";
import type { BudgetChange, BudgetWriter } from "../../../broker/limits/budget-writer.ts";
import type { PermitLack } from "../../../broker/limits/permit-book.ts";
import { type ReadyEntry, waiterOf } from "../../../broker/moves/take.ts";
import { poolOf } from "../../../task/keys/limit-keys.ts";

/** Most ranks that are remembered; the oldest is dropped first. */
const RANKS_MAX = 100_000;

/**
 * The names under which lines wait for a budget: for room, or behind another task. Only the first
 * line of a name is checked, so lines that wait for different things must not share one.
 */
export function waitsOf(pool: string): readonly [room: string, behind: string] {
  return [`${pool}#room`, `${pool}#behind`];
}

/** Ranks the tasks that wait for budgets in one worker. */
export class BudgetTurns {
  readonly #writer: BudgetWriter;
  readonly #clock: Clock;
  /** By the key of the ready entry. */
  readonly #ranks = new Map<string, string>();
  #ranked = 0;

  constructor(writer: BudgetWriter, clock: Clock) {
    this.#writer = writer;
    this.#clock = clock;
  }

  /** The position in taking order of a task that has found no room. */
  rankOf({ key }: ReadyEntry): string | undefined {
    return this.#ranks.get(key);
  }

  /** A task with its rank, which is the last of its priority unless it has found no room before. */
  waiterOf(entry: ReadyEntry): Waiter {
    const waiter = waiterOf(entry, this.#clock.now(), this.#ranked);
    return { ...waiter, rank: this.rankOf(entry) ?? waiter.rank };
  }

  /** The first budget that has no room for a task. */
  lack(limits: readonly BudgetLimit[], entry: ReadyEntry): PermitLack | undefined {
    for (const limit of limits) {
      const waiter = this.waiterOf(entry);
      const budget = this.#writer.book.expected(limit, this.#clock.now());
      const fitsAt = budget.fitsAt(limit.cost, waiter);
      if (fitsAt <= budget.now) continue;
      const [pool, behind] = waitsOf(poolOf(limit));
      const ahead = budget.ahead(waiter);
      if (!ahead) return { pool, until: fitsAt, budget: limit };
      return { pool: behind, until: Math.min(fitsAt, ahead.until), budget: limit };
    }
    return undefined;
  }

  /** Ranks a task that waits for a budget. Those of its budgets that keep room for it go on. */
  wait(limits: readonly BudgetLimit[], entry: ReadyEntry, lack: PermitLack): void {
    const waiter = this.waiterOf(entry);
    this.#ranked += 1;
    this.#ranks.set(entry.key, waiter.rank);
    if (this.#ranks.size > RANKS_MAX) this.#ranks.delete(this.#ranks.keys().next().value ?? "");
    for (const limit of limits) {
      this.#change(limit, (budget) => {
        if (!this.#ranks.has(entry.key)) return;
        const fitsAt = budget.fitsAt(limit.cost);
        if (limit.name !== lack.budget?.name) {
          if (budget.next?.id === waiter.id) budget.keepFor(waiter, limit.cost, lack.until);
        } else if (fitsAt > budget.now) budget.keepFor(waiter, limit.cost, fitsAt);
      });
    }
  }

  /** Forgets the rank of a ready entry that was deleted. */
  forget(key: string): void {
    this.#ranks.delete(key);
  }

  /** Keeps no more room for a task that has left its line. */
  left(limits: readonly BudgetLimit[], { record }: ReadyEntry): void {
    for (const limit of limits) this.#change(limit, (budget) => budget.forget(record.id));
  }

  /** A failure affects only the order, and the next look at the line makes up for it. */
  #change(limit: BudgetLimit, change: BudgetChange<void>): void {
    this.#writer.change(limit, change).catch(() => {});
  }
}
