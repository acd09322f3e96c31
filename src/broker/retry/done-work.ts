/** Whether an ended task may have done its work, so that a retry could do it twice. */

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

/** These codes also refuse other values. Only the message says that it was the result. */
const REFUSED_VALUE: readonly unknown[] = ["NOT_JSON", "PAYLOAD_TOO_LARGE", "INVALID_INPUT"];
const ABOUT_RESULT = /^(The )?result\b|^This change needs .* the (outcome of task|result of step) /;
/** A program or a server has answered, with an output that cannot be read. */
const REFUSED_OUTPUT: readonly unknown[] = [
  "COMMAND_BAD_OUTPUT",
  "HTTP_BAD_RESPONSE",
  "HTTP_BODY_TOO_LARGE",
];

/**
 * Why an ended task may have done its work: its `result` was refused, or it has `atMostOnce` and
 * has begun, whatever its end. Does not look at its steps; the plan of its retry does.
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

/** Whether a task or a step has failed only because what it returned was refused. */
export function isRefusedResult(error: TaskFailure | undefined): boolean {
  if (!error) return false;
  if (REFUSED_OUTPUT.includes(error.code)) return true;
  // Without the codec's key the message is unknown. An input is mostly refused by its schema.
  if (error.encoded) return error.code !== "INVALID_INPUT" && REFUSED_VALUE.includes(error.code);
  return REFUSED_VALUE.includes(error.code) && ABOUT_RESULT.test(error.message);
}

/** A task loses `began` when it waits again, so its absence alone proves nothing. */
function mayHaveBegun(spec: SpecRecord, end: StateRecord): boolean {
  if (end.began || end.state === "succeeded" || hasSteps(end)) return true;
  if (!hasBegun(end)) return false;
  if (generationOf(end) > 1 || end.accepted) return true;
  // The input is checked before the handler is called.
  if (end.error?.code === "INVALID_INPUT" && end.attempt === 1) return false;
  return spec.agent === undefined || mayHaveCalls(end);
}
