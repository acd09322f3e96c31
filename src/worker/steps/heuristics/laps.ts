/**
 * Detects step names that depend on the time or on chance, as in
 * `ctx.step("pay-" + Date.now(), …)`. Such a workflow would repeat its work forever, because no
 * replay finds the step's record.
 *
 * A "lap" is a call of the handler that starts new steps while it skips steps that the previous
 * call recorded. A deploy that renames a step causes one lap. So as a heuristic, only several laps
 * in a row fail the workflow. The journal stores the count with each attempt's outcome.
 */
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { isNonStepKey } from "../../../task/keys/step-keys.ts";
import { otherEachTime } from "../engine/misuse.ts";
import type { Engine } from "../engine/step.ts";
import { losersIn } from "./late-branches.ts";

/** The workflow fails at this many laps in a row. */
const LAPS_MAX = 5;

interface CountedWorkflow extends Engine {
  /** This call of the handler has been counted towards {@link LAPS_MAX}. */
  hasCountedLap: boolean;
}

/**
 * Updates the count of laps, and returns an error if it has reached {@link LAPS_MAX}. Called before
 * the task sleeps, and after the handler's return, where the error is ignored.
 */
export function countLap(workflow: CountedWorkflow): StepMisusedError | undefined {
  const { journal, history, steps } = workflow;
  const newSteps = [...steps.keys()].filter((key) => !history.records.has(key));
  if (newSteps.length === 0 || workflow.hasCountedLap) return undefined;
  workflow.hasCountedLap = true;
  const lost = losersIn(history);
  // A record's `fence` identifies the attempt that wrote it, and grows with each attempt.
  const lastFence = Math.max(0, ...[...history.records.values()].map(({ record }) => record.fence));
  const skipped = [...history.records]
    .filter(([key]) => !steps.has(key) && !lost.has(key) && !isNonStepKey(key))
    .filter(([, { record }]) => record.fence === lastFence)
    .sort(([, one], [, other]) => one.created - other.created)
    .map(([key]) => key);
  const { laps: before = 0 } = journal.notes;
  // The count wraps to 0 at the limit, so that a manual retry starts afresh.
  const laps = skipped.length === 0 ? 0 : (before + 1) % LAPS_MAX;
  if (laps !== before) journal.updateNotes({ laps });
  return skipped.length > 0 && laps === 0 ? otherEachTime(skipped, newSteps) : undefined;
}
