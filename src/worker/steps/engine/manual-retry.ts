/** What steps need to know about their runs before a manual retry. */
import type { StepRecord } from "../../../task/steps/step-record.ts";

/** Tries count from 1 after a manual retry, but `ctx.attempt` keeps growing by this field. */
export function retriedBefore(
  record: StepRecord | undefined,
  current: number,
): Pick<StepRecord, "retried"> {
  const { retried: before = 0, tries = 1, generation = 1 } = record ?? {};
  const retried = before + (generation < current ? Math.max(0, tries - 1) : 0);
  return retried > 0 ? { retried } : {};
}
