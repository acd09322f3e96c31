/**
 * Reads how much of a budget (a rate limit with costs) is in use, for display. It has a record for
 * each of its keys, such as each customer, which lists the recent costs in time "slices".
 */

import { PageReader } from "../../store/page-reader.ts";
import { afterKey } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { budgetKey, budgetRange, semaphoreOf } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeBudget } from "../../task/records/budget-record.ts";
import { type LimitSettings, numberFor } from "../../task/records/limit-record.ts";
import { Budget } from "./budget.ts";

/** The maximum number of keys to read for one budget. */
const KEYS_MAX = 1_000;

/** The usage of a budget, for up to {@link KEYS_MAX} of its keys. */
interface BudgetUsage {
  readonly byKey: ReadonlyMap<string, Budget>;
  /** The sum of the costs that count now, over these keys. */
  readonly used: number;
  /** False if there are more keys. */
  readonly usedExact: boolean;
}

/** Reads what the keys of a budget have used at `now`; with `only`, that one stored key. */
export async function readBudgets(
  store: Store,
  name: string,
  settings: LimitSettings | undefined,
  now: number,
  only?: string,
): Promise<BudgetUsage> {
  const all = budgetRange(name);
  const start = budgetKey(semaphoreOf({ name, key: only }));
  const range = only === undefined ? all : { start, end: afterKey(start) };
  const { entries, more } = await new PageReader(store).range(range, { limit: KEYS_MAX });
  const byKey = new Map<string, Budget>();
  for (const entry of entries) {
    const key = entry.key.slice(all.start.length);
    const record = readOr(entry, decodeBudget);
    if (!record) continue;
    const { count = Number.POSITIVE_INFINITY, perMs = record.perMs } =
      (settings && numberFor(settings, key)) ?? {};
    byKey.set(key, new Budget(record, { count, perMs }, now));
  }
  const used = [...byKey.values()].reduce((sum, budget) => sum + budget.used, 0);
  return { byKey, used, usedExact: !more };
}

/**
 * The times at which these budgets next get more capacity: when the oldest slice stops counting,
 * one period after its last start, and when the capacity kept for a waiting task (`next`) lapses.
 */
export function capacityTimes({ byKey }: BudgetUsage): number[] {
  return [...byKey.values()].flatMap(({ record: { slices, perMs, next } }) => [
    ...slices.slice(0, 1).map(([, last]) => last + perMs),
    ...(next ? [next.until] : []),
  ]);
}
