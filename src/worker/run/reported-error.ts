/**
 * Rebuilds the error that middleware gets from an attempt's stored failure. That failure lacks some
 * of what a `catch` sees of a failed step, so the rest comes from the workflow's history. The
 * thrown error itself would not do: if there are undos, a later attempt reports the failure.
 *
 * The history also has what a `catch` has removed, such as a card number. So a failure names those
 * fields in `withheld`, and middleware gets only the others.
 */

import { isDeepStrictEqual } from "node:util";
import { unlessThrows } from "../../base/unless-throws.ts";
import { copyJson } from "../../base/values/json.ts";
import { isError } from "../../base/values/thrown.ts";
import { StepFailedError } from "../../task/define/steps.ts";
import { chainOf, rebuildError, safeField, type TaskFailure } from "../../task/failure.ts";
import { factsIn } from "../../task/failure-facts.ts";
import type { AttemptRun } from "./attempt-run.ts";

/** The error for a failure. The first failed step among its causes is a `StepFailedError` again. */
export function reportedError(
  run: AttemptRun,
  failure: TaskFailure,
  withheld: readonly string[] = failure.withheld ?? [],
): Error {
  const { code, step, cause, message, stack, fields, noAlert } = failure;
  if (code === "STEP_FAILED" && step !== undefined && cause) {
    const { name = step, error, id } = recordedStep(run, step) ?? {};
    const failed: Error = new StepFailedError(name, withFieldsOf(error, cause, withheld), id);
    // A `catch` may have added to the error before it threw it again.
    Object.assign(failed, copyJson(fields), noAlert && { noAlert });
    if (failed.name !== failure.name) failed.name = failure.name;
    return Object.assign(failed, { message, stack: stack ?? message });
  }
  const error = rebuildError(failure);
  if (cause) error.cause = reportedError(run, cause, withheld);
  return error;
}

/** Notes in `failure` which recorded fields of a failed step the error `thrown` no longer has. */
export function withWithheld(run: AttemptRun, failure: TaskFailure, thrown: unknown): TaskFailure {
  let failed: TaskFailure | undefined = failure;
  while (failed && failed.code !== "STEP_FAILED") failed = failed.cause;
  if (failed?.step === undefined) return failure;
  const chain = chainOf(thrown);
  let depth = chain.findIndex((each) => isError(each) && safeField(each, "code") === "STEP_FAILED");
  const withheld = new Set<string>();
  for (let recorded = recordedStep(run, failed.step)?.error; recorded; recorded = recorded.cause) {
    depth += 1;
    const cause = Object(chain[depth]);
    for (const [name, value] of Object.entries(recorded.fields ?? {})) {
      if (!unlessThrows(() => isDeepStrictEqual(cause[name], copyJson(value)))) withheld.add(name);
    }
  }
  return withheld.size === 0 ? failure : { ...failure, withheld: [...withheld] };
}

/** Gives a stored cause, and each of its own causes, the fields that the history has of it. */
function withFieldsOf(
  recorded: TaskFailure | undefined,
  stored: TaskFailure,
  withheld: readonly string[],
): TaskFailure {
  const kept = Object.entries(recorded?.fields ?? {}).filter(([name]) => !withheld.includes(name));
  const cause = stored.cause && { cause: withFieldsOf(recorded?.cause, stored.cause, withheld) };
  return { ...stored, fields: { ...Object.fromEntries(kept), ...stored.fields }, ...cause };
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
