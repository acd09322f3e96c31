/**
 * A workflow can declare an undo for each step. If it fails or is cancelled, its successful steps
 * are undone in reverse order before it ends. This file postpones the end for that.
 *
 * Whoever would end the workflow stores the result of `beginUndo` instead (`move.ts`). That puts
 * the task back in its queue, and saves the intended end as `ending` in its spec. It also writes
 * the key `over/{id}`, which stops the workflow's remaining steps, as a real end would. A worker
 * then takes the task, runs the undos, and records the saved end.
 */
import { del, type Write } from "../../store/part.ts";
import { UndoFailedError } from "../../task/define/steps.ts";
import { failureOf } from "../../task/failure.ts";
import { signalKey, taskKey } from "../../task/keys/keyspace.ts";
import { PRIORITY_MAX } from "../../task/keys/names.ts";
import type { ReadyPosition } from "../../task/keys/ready-keys.ts";
import { generationOf, isUndoing, roundOf, UNDO } from "../../task/records/current.ts";
import { type IndexedTask, isFullSpec } from "../../task/records/index-entries.ts";
import {
  amended,
  amendedEnd,
  DEFERRED_CHECK_MS,
  deferredUntil,
  toPending,
  toScheduled,
} from "../../task/records/next-state.ts";
import { positionOf, sequenceOf } from "../../task/records/position.ts";
import { type Counts, countsOf, type SpecRecord } from "../../task/records/records.ts";
import { isFinal, type TaskState } from "../../task/records/state.ts";
import type { EndedState, StateRecord } from "../../task/records/state-record.ts";
import { treeStopWrite } from "../../task/steps/over.ts";

/** Whether a task must undo steps before it ends in the state `end`. */
export function undoesFirst({ undo }: Counts, end: TaskState | string): boolean {
  return undo === UNDO.declared && (end === "failed" || end === "cancelled");
}

/**
 * What to store in place of the state `end`, for a task that is now in the state `from`.
 * `endWrites` are the further writes that would have gone with that end.
 */
export function beginUndo(
  spec: SpecRecord,
  from: StateRecord,
  end: StateRecord,
  endWrites: readonly Write[],
): { readonly spec: SpecRecord; readonly state: StateRecord; readonly writes: readonly Write[] } {
  const { at, error, reason, cancel } = end;
  const position = positionOf(spec, from);
  const cause = end.state === "failed" ? { error, reason } : { cancel: cancel ?? { at } };
  const savedEnd = { ...cause, at, generation: generationOf(end), priority: position.priority };
  const counts = countsForUndo(from, end);
  // If the task is still waiting for the `onFailed` hook of an earlier failure, it goes on waiting.
  const { hooks, waitsFor = "" } = from;
  const untilHooksEnd = deferredUntil(undefined, at + DEFERRED_CHECK_MS);
  const state = hooks
    ? toScheduled(counts, at, { ...position, hooks, waitsFor, ...untilHooksEnd })
    : toPending(counts, at, position);
  // The undo answers a request to cancel, so that and its message to the worker are deleted.
  const cancelKeys = [taskKey(spec.id, "cancel"), signalKey(from.worker ?? "", spec.id)];
  const keysToDelete = cancelKeys.filter((key) => !endWrites.some((write) => write.key === key));
  return {
    spec: { ...withoutDeadlines(spec), round: roundOf(spec), ending: savedEnd },
    state,
    writes: [...endWrites, ...keysToDelete.map(del), treeStopWrite(spec.id, at)],
  };
}

/** The counters with which the undo begins. Earlier failures and lost workers no longer count. */
function countsForUndo(from: StateRecord, end: StateRecord): Counts {
  // If attempt 3 has failed, 2 is stored, so that the take makes the undo attempt 3 again.
  const attempt = from.state === "running" ? end.attempt - 1 : end.attempt;
  // `spent` attempts do not count against the retry policy, so the undo has all its retries.
  const reset = { attempt, spent: attempt, lost: 0, accused: 0, undo: UNDO.running };
  // An end drops the permits that a task keeps between attempts, but this task goes on.
  return countsOf({ ...countsOf(end), ...reset, ...(from.kept && { kept: from.kept }) });
}

/**
 * Adjusts the new state `to`, so that a task goes first in its queue when its undo begins or is
 * retried: it gets the highest priority, and the age of its enqueue. At its end it gets its own
 * priority back. Any other state is returned unchanged.
 */
export function withUndoPriority(
  task: IndexedTask,
  from: StateRecord,
  to: StateRecord,
): StateRecord {
  if (!to.undo || !isFullSpec(task) || task.ending?.priority === undefined) return to;
  if (isFinal(to.state)) return amended(to, { priority: task.ending.priority });
  const begins = !isUndoing(from) || isFinal(from.state);
  return begins ? amended(to, { priority: PRIORITY_MAX, sequence: sequenceOf(task) }) : to;
}

/**
 * The queue position of an ended task, with the priority that it had before any undo. compat(data):
 * 0.3.0 leaves the raised priority of an undo in the ended state.
 */
export function positionBeforeUndo(spec: SpecRecord, ended: StateRecord): ReadyPosition {
  const position = positionOf(spec, ended);
  return { ...position, priority: spec.ending?.priority ?? position.priority };
}

/** The spec without its latest start and its total timeout, so that neither ends the task. */
export function withoutDeadlines(spec: SpecRecord): SpecRecord {
  const { expiresAt: _start, deadlineAt: _end, ...rest } = spec;
  return rest;
}

/**
 * Turns the end of a task whose undo was not completed into a failure with `UNDO_FAILED`. The error
 * that stopped the undo becomes its cause.
 */
export function asFailedUndo(id: string, end: EndedState): EndedState {
  const { error: cause } = end;
  if (cause?.code === "UNDO_FAILED") return end;
  const { stack: _ours, ...error } = failureOf(new UndoFailedError(id, "its steps", cause));
  return amendedEnd(end, { reason: end.reason ?? "error", error }, "failed");
}
