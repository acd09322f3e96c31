/**
 * An isolated handler throws in a *runner*, another thread or process, and its error reaches the
 * worker as plain data without its class. A task's `noRetry` and `retryIf` may test that class, so
 * the runner has applied them already. This file remembers such errors, so that the worker does not
 * apply the two options again to the rebuilt error.
 */

import { type FailureHints, rebuildError, type TaskFailure } from "../../task/failure.ts";

/** Errors that a runner has already checked against the task's `noRetry` and `retryIf`. */
const judgedThere = new WeakSet<object>();

/** Rebuilds an error that a handler threw in a runner, and marks it as already checked. */
export function thrownThere(failure: TaskFailure, hints: FailureHints): Error {
  const error = rebuildError(failure, hints);
  judgedThere.add(error);
  return error;
}

/** Whether an error comes from a runner, which has already applied `noRetry` and `retryIf`. */
export function wasCheckedInRunner(thrown: unknown): boolean {
  return typeof thrown === "object" && thrown !== null && judgedThere.has(thrown);
}
