/**
 * Keeps a workflow's `catch` from hiding etask's own errors. A `catch` that is written for a
 * declined card also gets the error for a charge whose result cannot be stored, or for an invalid
 * option. So such errors are reported as mistakes, and under `strict` some end the workflow.
 *
 * A workflow that has already got past such an error must replay it as before.
 */
import { InvalidOptionsError } from "../../../base/errors.ts";
import { errorOrWarning } from "../../../base/events/mistakes.ts";
import { StepFailedError, StepMisusedError } from "../../../task/define/steps.ts";
import { compare, START } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import { earlierCallGotFurther, type PausableWorkflow } from "./pause.ts";
import type { Step } from "./step.ts";
import { isUnstorableResult } from "./unstorable.ts";

/** Where a mistake is: the user's line, or else a text that is the same for each of its calls. */
type Where = { readonly at: string | undefined } | { readonly place: string };

/** Reports an error for an invalid option. Under `strict`, returns the misuse that replaces it. */
export function misuseOfOption(
  workflow: PausableWorkflow,
  error: unknown,
  where: Where,
): StepMisusedError | undefined {
  if (!(error instanceof InvalidOptionsError)) return undefined;
  const { refusesMistakes, spec } = workflow.host;
  const warning = `Correct this call in the workflow ${spec.name}: ${error.message}`;
  const isStrict = refusesMistakes && !earlierCallGotFurther(workflow);
  return errorOrWarning(isStrict, { kind: "invalid-option", warning, ...where }, StepMisusedError);
}

/**
 * Whether a step's failure must end the workflow, as if no `catch` were there. The step has had its
 * effect, and its undo cannot run without its result. After the end, a person can resolve the step.
 */
export function isFatalResult(step: Step, error: unknown, position: Position): boolean {
  const { host, history } = step.engine;
  if (!host.refusesMistakes || !step.hasUndo || !step.work.keepsEffectOnFailure) return false;
  if (!(error instanceof StepFailedError) || !isUnstorableResult(error.cause)) return false;
  // The end of a parallel step proves nothing, since it may be stored without being delivered.
  const isPassed = [...history.records.values()].some(
    ({ record }) =>
      compare(record.askedAfter ?? START, position) >= 0 ||
      compare(record.position ?? START, position) > 0,
  );
  return !isPassed;
}
