/**
 * Charges one try of a workflow's step (one call of the step's function) to the budgets of its
 * task. A budget is a rate limit in which each start has a cost; a step can have a cost of its own
 * (`docs/guides/limits.md#steps`).
 *
 * A try is charged like the start of a task, except that its cost need not fit: it is enough that
 * no budget is overdrawn. If one is, the try cannot begin. The workflow then returns to its queue,
 * where it waits for the budget and pays again like a new task.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { Attempt, AttemptCosts } from "../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../task/keys/limit-keys.ts";
import type { BudgetLimit } from "./budget-cache.ts";
import type { BudgetWriter } from "./budget-writer.ts";
import { StartCosts } from "./start-costs.ts";

/** The payment of a try. Call `begin` by `startBy`, `set` for the real cost, then `close`. */
export type TryCosts = Pick<AttemptCosts, "begin" | "set" | "close"> & Pick<StartCosts, "startBy">;

/** Reserves `cost` in each of the budgets, in the worker's cache, and returns the unpaid costs. */
export function reserveTry(
  writer: BudgetWriter,
  budgets: readonly BudgetLimit[],
  cost: number,
): StartCosts {
  const limits = budgets.map((limit) => ({ ...limit, cost }));
  for (const limit of limits) writer.cache.reserve(semaphoreOf(limit), cost);
  // The try counts as a new task that has just these limits, and must pay them all.
  return new StartCosts(writer, { limits }, limits);
}

/**
 * Charges a try that is about to begin. Returns `undefined` if it must wait, and throws what the
 * store throws. A cost must count for a whole period from the try's start, which is not known yet.
 * So the charge is dated at least `leastMarginMs` ahead, and the try must begin by then.
 */
export async function chargeTry(
  reserve: () => StartCosts,
  { costs: taskCosts }: Attempt,
  clock: Clock,
  leastMarginMs: number,
): Promise<TryCosts | undefined> {
  for (let marginMs = leastMarginMs; ;) {
    const [costs, startedAt] = [reserve(), clock.now()];
    // Closing costs whose try has not begun refunds them.
    const refund = () => costs.close();
    // The steps pay for themselves, so the estimate for the whole task is refunded. This does not
    // wait for the write, so that the refund and the charge share a commit.
    taskCosts?.refundEstimate();
    // Without a rank among waiting tasks, the charge fails only if a budget is overdrawn.
    const isCharged = await costs.charge(undefined, marginMs).catch(async (error) => {
      await refund();
      throw error;
    });
    if (isCharged && clock.now() <= (costs.startBy ?? Number.POSITIVE_INFINITY)) return costs;
    marginMs = 2 * Math.max(marginMs, clock.now() - startedAt);
    await refund();
    // The write took longer than the margin, so it is repeated with a larger one.
    if (isCharged) continue;
    taskCosts?.waitFor(costs.fullBudgets);
    return undefined;
  }
}
