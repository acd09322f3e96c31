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

/**
 * The payment of a try. Call `begin` by `startBy`, `set` for the real cost, and `close` at last.
 */
export type TryCosts = Pick<AttemptCosts, "begin" | "set" | "close"> & Pick<StartCosts, "startBy">;

/** Reserves `cost` in each of the budgets, in the worker's cache, and returns the unpaid costs. */
export function reserveTry(
  writer: BudgetWriter,
  budgets: readonly BudgetLimit[],
  cost: number,
): StartCosts {
  const limits = budgets.map((limit) => ({ ...limit, cost }));
  for (const limit of limits) writer.cache.reserve(semaphoreOf(limit), cost);
  return new StartCosts(writer, { limits }, limits);
}

/**
 * Charges a try that is about to begin. Returns `undefined` if it must wait, and throws what the
 * store throws. The charge is dated at least `leastMarginMs` ahead, and the try must begin by then.
 */
export async function chargeTry(
  reserve: () => StartCosts,
  { costs: ofStart }: Attempt,
  clock: Clock,
  leastMarginMs: number,
): Promise<TryCosts | undefined> {
  for (let marginMs = leastMarginMs; ; ) {
    const [costs, since] = [reserve(), clock.now()];
    // The steps pay for themselves, so the estimate for the whole task is refunded. This does not
    // wait for the write, so that the refund and the charge share a commit.
    ofStart?.refundEstimate();
    const fits = await costs.charge(undefined, marginMs).catch(async (error) => {
      await costs.close();
      throw error;
    });
    if (fits && clock.now() <= (costs.startBy ?? Number.POSITIVE_INFINITY)) return costs;
    // Either a budget is overdrawn, or the write took longer than the margin, so that the try would
    // not count for a whole period. Refund the charge; in the second case, repeat with more margin.
    marginMs = 2 * Math.max(marginMs, clock.now() - since);
    await costs.close();
    if (fits) continue;
    ofStart?.waitFor(costs.lacking);
    return undefined;
  }
}
