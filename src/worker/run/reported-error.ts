/**
 * Rebuilds the error that middleware gets from an attempt's stored failure. That failure lacks some
 * of what a `catch` sees of a failed step, so the rest comes from the workflow's history. The
 * thrown error itself would not do: if there are undos, a later attempt reports the failure.
 *
 * If a `catch` has changed the step's error, the history may have what it has removed, such as a
 * card number. Middleware then gets the cause as it was stored.
 */

import { copyJson } from "../../base/values/json.ts";
import { StepFailedError } from "../../task/define/steps.ts";
import { rebuildError, type TaskFailure } from "../../task/failure.ts";
import { factsIn } from "../../task/failure-facts.ts";
import type { AttemptRun } from "./attempt-run.ts";

/** The error for a failure. Each failed step among its causes is a `StepFailedError` again. */
export function reportedError(run: AttemptRun, failure: TaskFailure): Error {
  const { code, step, cause, message, stack, fields, noAlert } = failure;
  if (code === "STEP_FAILED" && step !== undefined && cause) {
    const { name = step, error = cause, id } = recordedStep(run, step) ?? {};
    const failed: Error = new StepFailedError(name, failure.isCauseChanged ? cause : error, id);
    // A `catch` may have added to the error before it threw it again.
    Object.assign(failed, copyJson(fields), noAlert && { noAlert });
    if (failed.name !== failure.name) failed.name = failure.name;
    return Object.assign(failed, { message, stack: stack ?? message });
  }
  const error = rebuildError(failure);
  if (cause) error.cause = reportedError(run, cause);
  return error;
}

/** What the history has of the step that a failure names, perhaps in a shortened form. */
function recordedStep({ attempt, journal, workflow }: AttemptRun, step: string) {
  for (const [key, { record }] of journal?.recordsOf("") ?? []) {
    const recordedName = record.name ?? key;
    if (factsIn({ step: recordedName }).step !== step) continue;
    const child = journal?.tasks.get(key);
    const error = record.error ?? child?.state?.error;
    if (!error && !child) continue;
    const name = workflow?.steps.get(key)?.givenName ?? recordedName;
    return { name, error, id: child && `${attempt.id}/${key}` };
  }
  return undefined;
}
