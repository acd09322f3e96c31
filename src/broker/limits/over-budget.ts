/**
 * Detects that a task costs more than its whole budget, and so cannot start. The budget can change
 * while the task does not, so a feed that follows an affected task checks again periodically.
 */
import { Wakeup } from "../../base/async/wakeup.ts";
import { systemClock } from "../../base/time/clock.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Store } from "../../store/store.ts";
import { LIMITS_RANGE, limitKey } from "../../task/keys/limit-keys.ts";
import { summaryOf } from "../../task/read/summary.ts";
import { readOr, readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeLimit } from "../../task/records/decode-limit.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import { isBudget } from "./budget-cache.ts";
import { PermitCache } from "./permit-cache.ts";

/** How often an open feed asks again. */
export const RECHECK_MS = 2_000;
/** Most tasks below a workflow that one check reads. */
const READS_MAX = 32;

/** `over`: it cannot fit. `maybe later`: that can change without a change of the task. */
export type BudgetFit = "over" | "maybe later" | "unaffected";

const storesWithBudget = new WeakMap<Store, { at: number; has: Promise<boolean> }>();

/** Judges a task. A workflow is `over` if all tasks that it waits for are. */
export async function budgetFit(
  store: Store,
  task: StoredTask,
  reads: { left: number } = { left: READS_MAX },
): Promise<BudgetFit> {
  const { status, steps } = summaryOf(task);
  if (status === "cancelling" || status === "undoing") return "unaffected";
  const state = currentState(task.spec, task.state);
  if (state.state === "pending") {
    const budgets = openLimits(task.spec, state).filter(isBudget);
    const cache = new PermitCache();
    for (const { name } of budgets) cache.set(name, await store.get(limitKey(name)));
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

/** The states of a task with their fits. A state comes again if its fit has changed. */
export async function* withFits(
  store: Store,
  states: AsyncIterable<StoredTask>,
): AsyncGenerator<readonly [StoredTask, BudgetFit], void> {
  const source = states[Symbol.asyncIterator]();
  try {
    for (let next = await source.next(); !next.done; ) {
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
        // The task's own watch waits out an outage, and so does this.
        fit = await budgetFit(store, next.value).catch(() => before);
        if (fit !== before) yield [next.value, fit];
      }
      next = await nextState;
    }
  } finally {
    // Not awaited: a generator returns only after its pending step.
    source.return?.().catch(() => {});
  }
}

/** One read for each period serves all workflows. */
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
