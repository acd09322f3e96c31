/**
 * What one try of a step pays to the budgets of its task (`docs/guides/limits.md#steps`).
 *
 * A try is charged like a start, except that it only needs budgets that are not overdrawn. If one
 * is, the workflow gives up its payment, so it waits in the budget's subqueue like a new task.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { Attempt, AttemptCosts } from "../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../task/keys/limit-keys.ts";
import type { BudgetLimit } from "./budget-cache.ts";
import type { BudgetWriter } from "./budget-writer.ts";
import { StartCosts } from "./start-costs.ts";

/** The costs of a try. */
export type TryCosts = Pick<AttemptCosts, "begin" | "set" | "close"> & Pick<StartCosts, "startBy">;

/** Reserves `cost` in each of the budgets. */
export function reserveTry(
  writer: BudgetWriter,
  budgets: readonly BudgetLimit[],
  cost: number,
): StartCosts {
  const limits = budgets.map((limit) => ({ ...limit, cost }));
  for (const limit of limits) writer.cache.reserve(semaphoreOf(limit), cost);
  return new StartCosts(writer, { limits }, limits);
}

/** Charges a try that is about to begin; `undefined` if it must wait. Throws like the store. */
export async function chargeTry(
  reserve: () => StartCosts,
  { costs: ofStart }: Attempt,
  clock: Clock,
  leastMarginMs: number,
): Promise<TryCosts | undefined> {
  for (let marginMs = leastMarginMs; ; ) {
    const [costs, since] = [reserve(), clock.now()];
    // Not awaited, so that the refund and the charge share a commit.
    ofStart?.refundEstimate();
    const fits = await costs.charge(undefined, marginMs).catch(async (error) => {
      await costs.close();
      throw error;
    });
    if (fits && clock.now() <= (costs.startBy ?? Number.POSITIVE_INFINITY)) return costs;
    // A try that begins after the date of its charge would not count for a whole period.
    marginMs = 2 * Math.max(marginMs, clock.now() - since);
    await costs.close();
    if (fits) continue;
    ofStart?.waitFor(costs.lacking);
    return undefined;
  }
}
