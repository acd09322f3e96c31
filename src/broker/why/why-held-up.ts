/**
 * Extends the reasons of `why` with their root cause. If a task waits for a limit or for its steps,
 * `HoldUpSearch` looks for a "hold-up": a task further down that chain which cannot go on. The
 * reason then names that task, and takes over its remedy.
 */
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { HoldUp, HoldUpSearch } from "./hold-up.ts";
import { type WhyReason, withDetails, withoutStep, withRemedy, withStepOf } from "./reason.ts";
import { quotesReason } from "./why-steps.ts";

/** Adds its hold-up to each reason that has one, unless the reason's text already quotes it. */
export async function withHoldUps(
  search: HoldUpSearch,
  task: StoredTask,
  reasons: readonly WhyReason[],
): Promise<WhyReason[]> {
  const extended: WhyReason[] = [];
  for (const reason of reasons) {
    const isAsleep = reason.code === "steps" && !task.state?.asleep?.failing;
    const holdUp = await (isAsleep ? search.amongSteps(task) : search.behindLimit(task, reason));
    const isNews = holdUp && !quotesReason(reason, holdUp.reason);
    extended.push(isNews ? heldUpBy(reason, holdUp) : reason);
  }
  return extended;
}

/** A reason with the cause behind it, and the remedy of that cause. */
export function heldUpBy(reason: WhyReason, { task, reason: cause, blocks }: HoldUp): WhyReason {
  const { text } = withoutStep(cause);
  const why = `${text.charAt(0).toLowerCase()}${text.slice(1)}`;
  const explained = withDetails(reason, [`It is held up by task ${task.id}: ${why}`]);
  // A workflow that also waits for a signal keeps its remedy, because the signal is a way out.
  if (reason.subject?.kind === "signal") return explained;
  const remedy = cause.remedy ? cause : (`etask tasks why ${task.id}` as const);
  const advised = withStepOf(withRemedy(explained, remedy), cause);
  // Only a wait for a limit is marked as stalled. A stuck workflow is reported through its steps.
  return blocks && reason.code === "limit" ? { ...advised, stalled: true } : advised;
}
