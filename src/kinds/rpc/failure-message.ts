/**
 * Sends an error from an agent's method to the task that called it. The agent turns the thrown
 * value into a `FailureMessage`, and the worker rebuilds an `Error` from that. The error's retry
 * hints, `final` and `retryAfterMs`, travel with it.
 */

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
    // Rounded up, because 0 means that there is no hint. At most 30 days.
    retryAfterMs: Math.min(Math.ceil(retryAfterMs ?? 0), RETRY_AFTER_MS_MAX),
  };
}

const RETRY_AFTER_MS_MAX = 30 * 86_400_000;

/**
 * Converts a failure and its causes. `node` and `step` are left out, because the worker knows which
 * node it called, and a method has no workflow steps.
 */
function messageOf(taskFailure: TaskFailure): FailureMessage {
  const { cause, errors, fields, node: _node, step: _step, ...failure } = taskFailure;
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

/** The reverse of `messageOf`. Drops the empty values that Protobuf gives missing fields. */
function failureIn(sent: FailureMessage): TaskFailure {
  const { name, message, code, stack, cause, errors, exitCode, signal, noAlert, fieldsJson } = sent;
  const fields = fieldsJson ? errorFieldsOf(fieldsIn(Buffer.from(fieldsJson))) : undefined;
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

/**
 * Sets the `cause` of an error that says that a method was stopped. `exit` is the agent's report of
 * how the method's program exited; without one, the error is returned unchanged.
 */
export function causedByExit<Thrown extends Error>(error: Thrown, exit: unknown): Thrown {
  if (typeof (exit as Partial<TaskFailure> | undefined)?.message !== "string") return error;
  const value = rebuildError(exitOf(exit as TaskFailure));
  return Object.defineProperty(error, "cause", { value, configurable: true });
}
