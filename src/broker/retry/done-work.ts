/**
 * Tells whether an ended task may have done its work, so that a manual retry could do it twice. The
 * plan of a retry and `etask tasks why` use this to caution the user. There are two cases:
 *
 * - The handler ran to its end, but its result was *refused*, for example as too large.
 * - The task has `atMostOnce`, and its handler may have begun.
 */

import type { TaskFailure } from "../../task/failure.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import {
  generationOf,
  hadAtMostOnce,
  hasBegun,
  hasSteps,
  isUndoing,
  mayHaveCalls,
} from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isEnded, type StateRecord } from "../../task/records/state-record.ts";

/**
 * The error codes of a refused result. Inputs and other values are refused with the same codes, so
 * the message must also match `ABOUT_RESULT`.
 */
const REFUSED_VALUE: readonly unknown[] = ["NOT_JSON", "PAYLOAD_TOO_LARGE", "INVALID_INPUT"];
const ABOUT_RESULT = /^(The )?result\b|^This change needs .* the (outcome of task|result of step) /;
/** The error codes for a program or a server that has answered, but with unreadable output. */
const REFUSED_OUTPUT: readonly unknown[] = [
  "COMMAND_BAD_OUTPUT",
  "HTTP_BAD_RESPONSE",
  "HTTP_BODY_TOO_LARGE",
];

/**
 * Returns which of the two cases applies to an ended task, or `undefined`. Does not look at the
 * task's steps; the plan of its retry does.
 */
export function mayHaveDoneWork({
  spec,
  state,
}: Pick<StoredTask, "spec" | "state">): "atMostOnce" | "result" | undefined {
  // After a failed undo, a retry runs only the undos.
  if (!state || !isEnded(state) || isUndoing(state)) return undefined;
  if (state.state === "failed" && isRefusedResult(state.error)) return "result";
  return hadAtMostOnce(spec, state) && mayHaveBegun(spec, state) ? "atMostOnce" : undefined;
}

/**
 * Whether a cancel has ended a task while its handler still ran. Two cases do not count: a retry
 * waits for the call of an agent, and a workflow that was ended without undos may only have been
 * waiting in memory.
 */
export function hadNotStopped({ spec, state }: Pick<StoredTask, "spec" | "state">): boolean {
  if (state?.state !== "cancelled" || !state.cancel?.forced) return false;
  const callsAgent = Boolean(spec.agent ?? state.agent ?? state.accepted);
  return !callsAgent && !(hasSteps(state) && state.cancel.undo === false);
}

/** Whether a task or a step has failed only because what it returned was refused. */
export function isRefusedResult(error: TaskFailure | undefined): boolean {
  if (!error) return false;
  if (REFUSED_OUTPUT.includes(error.code)) return true;
  // The error is still encoded, so its message is unknown. `INVALID_INPUT` is mostly about the
  // input then, and the other codes are taken to be about the result.
  if (error.encoded) return error.code !== "INVALID_INPUT" && REFUSED_VALUE.includes(error.code);
  return REFUSED_VALUE.includes(error.code) && ABOUT_RESULT.test(error.message);
}

/**
 * Whether the handler of an `atMostOnce` task may have been called. The state's `began` says so,
 * but is dropped when the task waits again. So without it, this errs towards yes.
 */
function mayHaveBegun(spec: SpecRecord, end: StateRecord): boolean {
  if (end.began || end.state === "succeeded" || hasSteps(end)) return true;
  // No worker has ever worked on the task.
  if (!hasBegun(end)) return false;
  // It has had an earlier run, which may have begun; or an agent has accepted its call.
  if (generationOf(end) > 1 || end.accepted) return true;
  // The input, and the task that it replaces, are checked before the handler is called.
  if (end.error?.code === "INVALID_INPUT" && end.attempt === 1) return false;
  if (end.error?.code === "REPLACED_TOO_LATE" && end.attempt === 1) return false;
  // A task for an agent has done nothing unless an agent may have accepted its call.
  return spec.agent === undefined || mayHaveCalls(end);
}
