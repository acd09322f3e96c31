/** Converts errors between an agent's handler and the task that called it. */

import { fieldsIn } from "../../base/values/json.ts";
import { errorFieldsOf, failureWithFields } from "../../task/attempts/error-fields.ts";
import {
  hintsOf,
  rebuildError,
  type TaskFailure,
  warnOfInvalidRetryAfter,
} from "../../task/failure.ts";
import { factsIn } from "../../task/failure-facts.ts";
import { exitOf } from "../../task/stopped-program.ts";
import type { FailureMessage } from "./protocol.ts";

/** The message for anything that a handler threw: limited in size, with its hints. */
export function failureMessage(thrown: unknown): FailureMessage {
  warnOfInvalidRetryAfter(thrown);
  const { final, retryAfterMs } = hintsOf(thrown);
  return {
    ...messageOf(failureWithFields(thrown)),
    final: final ?? false,
    // Pauses are at least a millisecond and at most 30 days.
    retryAfterMs: Math.min(Math.ceil(retryAfterMs ?? 0), RETRY_AFTER_MS_MAX),
  };
}

const RETRY_AFTER_MS_MAX = 30 * 86_400_000;

/** The caller knows the node, and a method has no steps. */
function messageOf(given: TaskFailure): FailureMessage {
  const { cause, errors, fields, node: _node, step: _step, ...failure } = given;
  return {
    ...failure,
    ...(fields && { fieldsJson: JSON.stringify(fields) }),
    ...(cause === undefined ? undefined : { cause: messageOf(cause) }),
    ...(errors === undefined ? undefined : { errors: errors.map(messageOf) }),
  };
}

/** An error like the original, with its hints. */
export function errorOf(message: FailureMessage): Error {
  const { final, retryAfterMs } = message;
  return rebuildError(failureIn(message), {
    ...(final ? { final } : undefined),
    ...(retryAfterMs ? { retryAfterMs } : undefined),
  });
}

/** In messages, missing values are empty. */
function failureIn(given: FailureMessage): TaskFailure {
  const { name, message, code, stack, cause, errors, exitCode, signal, noAlert } = given;
  const fields = given.fieldsJson
    ? errorFieldsOf(fieldsIn(Buffer.from(given.fieldsJson)))
    : undefined;
  return {
    name,
    message,
    ...(code ? { code } : undefined),
    ...(stack ? { stack } : undefined),
    ...factsIn({ exitCode, signal }),
    ...(noAlert && { noAlert }),
    ...(fields && { fields }),
    ...(cause ? { cause: failureIn(cause) } : undefined),
    ...(errors?.length ? { errors: errors.map(failureIn) } : undefined),
  };
}

/** Gives the error about a stopped method the exit of its program as the cause, if there is one. */
export function causedByExit<Thrown extends Error>(error: Thrown, exit: unknown): Thrown {
  if (typeof (exit as Partial<TaskFailure> | undefined)?.message !== "string") return error;
  const value = rebuildError(exitOf(exit as TaskFailure));
  return Object.defineProperty(error, "cause", { value, configurable: true });
}
