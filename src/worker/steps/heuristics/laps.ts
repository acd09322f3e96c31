/**
 * Heuristic: detects step names that depend on the time or on chance. Each replay of such a handler
 * skips the steps of the previous call and starts new ones (a "lap"). A deploy that renames steps
 * does that only once, so several laps in a row fail the workflow.
 */
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { otherEachTime } from "../engine/misuse.ts";
import type { Engine } from "../engine/step.ts";
import { losersIn } from "./late-branches.ts";

/** Most calls in a row that may start other steps than the call before. */
const LAPS_MAX = 5;

interface CountedWorkflow extends Engine {
  /** This call of the handler has been counted towards {@link LAPS_MAX}. */
  hasCountedLap: boolean;
}

/** Called when the handler has ended, or its task is about to sleep. Returns the error, if due. */
export function countLap(flow: CountedWorkflow): StepMisusedError | undefined {
  const { journal, history, steps } = flow;
  const begun = [...steps.keys()].filter((key) => !history.records.has(key));
  if (begun.length === 0 || flow.hasCountedLap) return undefined;
  flow.hasCountedLap = true;
  const lost = losersIn(history);
  const lastFence = Math.max(0, ...[...history.records.values()].map(({ record }) => record.fence));
  const skipped = [...history.records]
    .filter(([key]) => !steps.has(key) && !lost.has(key) && !isRaceKey(key))
    .filter(([, { record }]) => record.fence === lastFence)
    .sort(([, one], [, other]) => one.created - other.created)
    .map(([key]) => key);
  const { laps: before = 0 } = journal.passed;
  // After the error, the count starts again for a retry.
  const laps = skipped.length === 0 ? 0 : (before + 1) % LAPS_MAX;
  if (laps !== before) journal.passed = { ...journal.passed, laps };
  return skipped.length > 0 && laps === 0 ? otherEachTime(skipped, begun) : undefined;
}
