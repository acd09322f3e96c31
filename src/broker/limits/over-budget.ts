/**
 * Detects that a waiting task can never start, because it costs more than its whole budget (a rate
 * limit with costs). An enqueue refuses such a task, but the budget may be lowered afterwards. So
 * the live feeds that report a task's status to browsers check an affected task periodically.
 */
import { Wakeup } from "../../base/async/wakeup.ts";
import { systemClock } from "../../base/time/clock.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Store } from "../../store/store.ts";
import { LIMITS_RANGE, limitSettingsKey } from "../../task/keys/limit-keys.ts";
import { summaryOf } from "../../task/read/summary.ts";
import { readOr, readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import { decodeLimit } from "../../task/records/limit-record.ts";
import { isBudget } from "./budget-cache.ts";
import { PermitCache } from "./permit-cache.ts";

/** How often an open feed asks again. */
export const RECHECK_MS = 2_000;
/** Most tasks below a workflow that one check reads. */
const READS_MAX = 32;

/**
 * `over`: the task cannot start with its present budget. `maybe later`: it is not over, but may
 * become so without any change of the task. `unaffected`: no budget matters in its present state.
 */
export type BudgetFit = "over" | "maybe later" | "unaffected";

/** The cache of {@link hasBudgets}. */
const storesWithBudget = new WeakMap<Store, { at: number; has: Promise<boolean> }>();

/**
 * Checks one task. A workflow is `over` if all child tasks that it waits for (`steps.on`) are.
 * `reads` bounds the reads of the whole recursion.
 */
export async function budgetFit(
  store: Store,
  task: StoredTask,
  reads: { left: number } = { left: READS_MAX },
): Promise<BudgetFit> {
  const { status, steps } = summaryOf(task);
  if (status === "cancelling" || status === "undoing") return "unaffected";
  const state = currentState(task.spec, task.state);
  if (state.state === "pending") {
    const budgets = limitsToPass(task.spec, state).filter(isBudget);
    const cache = new PermitCache();
    for (const { name } of budgets)
      cache.noteSettings(name, await store.get(limitSettingsKey(name)));
    if (budgets.some((limit) => cache.isOverBudget(limit))) return "over";
    return budgets.length > 0 ? "maybe later" : "unaffected";
  }
  if (!steps?.on.length || !(await hasBudgets(store))) return "unaffected";
  for (const id of steps.on) {
    reads.left -= 1;
    const child = reads.left >= 0 && (await readTask(store, id));
    if (!child || (await budgetFit(store, child, reads)) !== "over") return "maybe later";
  }
  return "over";
}

/**
 * Adds the fit to each state of a task that `states` yields. While no new state arrives, it checks
 * the fit periodically, and yields the same state again if the fit has changed.
 */
export async function* withFits(
  store: Store,
  states: AsyncIterable<StoredTask>,
): AsyncGenerator<readonly [StoredTask, BudgetFit], void> {
  const source = states[Symbol.asyncIterator]();
  try {
    for (let next = await source.next(); !next.done;) {
      let fit = await budgetFit(store, next.value);
      yield [next.value, fit];
      const nextState = source.next();
      const wakeup = new Wakeup();
      let hasArrived = false;
      const onArrival = () => {
        hasArrived = true;
        wakeup.wake();
      };
      nextState.then(onArrival, onArrival);
      while (fit !== "unaffected") {
        await wakeup.waitFor(RECHECK_MS, systemClock);
        if (hasArrived) break;
        const before = fit;
        // Errors are ignored: the watch behind `states` waits out an outage, and so does this.
        fit = await budgetFit(store, next.value).catch(() => before);
        if (fit !== before) yield [next.value, fit];
      }
      next = await nextState;
    }
  } finally {
    // Not awaited, because a generator's `return` waits for its pending `next`.
    source.return?.().catch(() => {});
  }
}

/**
 * Whether the store has any budget; true if the read fails. The answer is cached for `RECHECK_MS`,
 * so that one read serves all workflows.
 */
function hasBudgets(store: Store): Promise<boolean> {
  const [cached, at] = [storesWithBudget.get(store), systemClock.monotonic()];
  if (cached && at < cached.at + RECHECK_MS) return cached.has;
  const has = listAll(store, LIMITS_RANGE).then(
    ({ entries }) => entries.some((entry) => readOr(entry, decodeLimit)?.budget),
    () => true,
  );
  storesWithBudget.set(store, { at, has });
  return has;
}
