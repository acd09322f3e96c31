/**
 * What a `ctx.run` or `ctx.map` reports when a child task cannot be created, or does not succeed.
 */
import { expiredFailure, type TaskFailure } from "../../../task/failure.ts";
import type { StateRecord } from "../../../task/records/state-record.ts";

/** The failure for an id conflict. A plain object: an `Error` costs as much as starting a task. */
export function idConflict(id: string): TaskFailure {
  const message =
    `The id ${id} is already used by another task. Retry once that task is gone. Another ` +
    'name, with "as", would repeat the step in workflows that have finished it.';
  return { name: "StepMisusedError", code: "STEP_MISUSED", message };
}

/** The failure of a task or map that lost a race before it had started. */
export function lostItsRace(name: string): TaskFailure {
  return cancelFailure(`${name} was cancelled, because it lost a race.`);
}

/** Why a step's task did not succeed. */
export function failureOfChild(id: string, { state, error, cancel }: StateRecord): TaskFailure {
  if (state === "failed" && error) return error;
  if (state === "expired") return expiredFailure(id);
  const why = cancel?.reason === undefined ? "" : `: ${cancel.reason}`;
  return cancelFailure(`Task ${id} was cancelled${why}.`);
}

function cancelFailure(message: string): TaskFailure {
  return { name: "TaskCancelledError", code: "TASK_CANCELLED", message };
}
