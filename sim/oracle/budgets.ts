import type { WatchEvent } from "../../src/store/store.ts";
import { budgetKey, semaphoreOf } from "../../src/task/keys/limit-keys.ts";
import { type BudgetRecord, decodeBudget } from "../../src/task/records/budget-record.ts";
import type { LimitRecord } from "../../src/task/records/limit-record.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";

/** The least that the start of a handler costs, and until when that counts. */
interface Debt {
  readonly cost: number;
  readonly until: number;
}

/** Compares the stored budgets with the handlers: one may count too much, but never too little. */
export class Budgets {
  readonly #stored = new Map<string, BudgetRecord>();
  readonly #debts = new Map<string, Debt[]>();

  /** A handler starts, which will set `realCost`. It starts no earlier than `at`. */
  started(limits: readonly LimitRecord[], at: number, realCost = Number.POSITIVE_INFINITY): void {
    for (const limit of limits) {
      if (limit.cost === undefined) continue;
      const key = budgetKey(semaphoreOf(limit));
      const debt = { cost: Math.min(limit.cost, realCost), until: at + (limit.perMs ?? 0) };
      this.#debts.set(key, [...(this.#debts.get(key) ?? []), debt]);
    }
  }

  /**
   * Applies an event, and says what its budget lacks. No clock was wrong by more than `errorMs`.
   */
  apply(event: WatchEvent, at: number, errorMs: number): string | undefined {
    const { key } = event;
    if (!key.startsWith(budgetKey(""))) return undefined;
    if (event.type === "put") this.#stored.set(key, decodeBudget(event.entry.value));
    else this.#stored.delete(key);
    const debts = (this.#debts.get(key) ?? []).filter(({ until }) => until > at + errorMs);
    // It must count enough now, and also when the earlier starts have ceased to count.
    let owed = 0;
    for (const { cost, until } of debts.toReversed()) {
      owed += cost;
      const counted = this.#used(key, EPOCH_MS + until - errorMs);
      if (counted < owed) return `it counts ${counted} for handlers that have cost ${owed}`;
    }
    return undefined;
  }

  /** How much of a budget is used or reserved at a wall time. */
  held(limit: LimitRecord, now: number): number {
    const key = budgetKey(semaphoreOf(limit));
    const { next } = this.#stored.get(key) ?? {};
    return this.#used(key, now) + (next && next.until > now ? next.cost : 0);
  }

  #used(key: string, now: number): number {
    const { slices = [], perMs = 0 } = this.#stored.get(key) ?? {};
    return slices.reduce((sum, [, last, cost]) => sum + (last + perMs > now ? cost : 0), 0);
  }
}
