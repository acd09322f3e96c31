/**
 * Postpones the end of a workflow that has steps to undo (rule 11 of the workflow engine).
 *
 * Whoever would end it, a worker, a caller of `cancel`, a rescuer or the Beat, makes it wait in its
 * queue instead, with the intended end in its spec. Its steps are closed as after an end
 * (`task/steps/over.ts`). A worker then undoes them, and records that end.
 */
import { del, type Write } from "../../store/part.ts";
import { UndoFailedError } from "../../task/define/steps.ts";
import { failureOf } from "../../task/failure.ts";
import { signalKey, taskKey } from "../../task/keys/keyspace.ts";
import { PRIORITY_MAX } from "../../task/keys/names.ts";
import type { ReadyPosition } from "../../task/keys/ready-keys.ts";
import { generationOf, isUndoing, roundOf, UNDO } from "../../task/records/current.ts";
import { type IndexedTask, isWhole } from "../../task/records/index-entries.ts";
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
import { overWrite } from "../../task/steps/over.ts";

/** Whether a task with these counts undoes its steps before it ends in that state. */
export function undoesFirst({ undo }: Counts, end: TaskState | string): boolean {
  return undo === UNDO.declared && (end === "failed" || end === "cancelled");
}

/** What to store in place of the final state `end`, whose other writes are `also`. */
export function beginUndo(
  spec: SpecRecord,
  from: StateRecord,
  end: StateRecord,
  also: readonly Write[],
): { readonly spec: SpecRecord; readonly state: StateRecord; readonly also: readonly Write[] } {
  const { at, error, reason, cancel } = end;
  const generation = generationOf(end);
  const ending = {
    ...(end.state === "failed" ? { error, reason } : { cancel: cancel ?? { at } }),
    at,
    generation,
    priority: positionOf(spec, from).priority,
  };
  // The undo continues the last attempt, with all retries of the task's policy.
  const attempt = from.state === "running" ? end.attempt - 1 : end.attempt;
  const fresh = { attempt, spent: attempt, lost: 0, accused: 0, undo: UNDO.running };
  const counts = countsOf({ ...countsOf(end), ...fresh, ...(from.kept && { kept: from.kept }) });
  const answered = [taskKey(spec.id, "cancel"), signalKey(from.worker ?? "", spec.id)];
  const open = answered.filter((key) => !also.some((write) => write.key === key));
  const position = positionOf(spec, from);
  // A deferred run keeps waiting for the hook of an earlier failure.
  const { hooks, waitsFor = "" } = from;
  const deferral = deferredUntil(undefined, at + DEFERRED_CHECK_MS);
  const state = hooks
    ? toScheduled(counts, at, { ...position, hooks, waitsFor, ...deferral })
    : toPending(counts, at, position);
  return {
    spec: { ...withoutDeadlines(spec), round: roundOf(spec), ending },
    state,
    also: [...also, ...open.map(del), overWrite(spec.id, at)],
  };
}

/**
 * Puts a task first in its queue when its undo begins or is retried: it gets the highest priority,
 * and the age of its enqueue. At its end it gets its own priority back.
 */
export function boostedForUndo(task: IndexedTask, from: StateRecord, to: StateRecord): StateRecord {
  if (!to.undo || !isWhole(task) || task.ending?.priority === undefined) return to;
  if (isFinal(to.state)) return amended(to, { priority: task.ending.priority });
  const begins = !isUndoing(from) || isFinal(from.state);
  return begins ? amended(to, { priority: PRIORITY_MAX, sequence: sequenceOf(task) }) : to;
}

/** The queue position of an ended task. compat(data): 0.3.0 keeps the priority of an undo. */
export function ownPosition(spec: SpecRecord, ended: StateRecord): ReadyPosition {
  const position = positionOf(spec, ended);
  return { ...position, priority: spec.ending?.priority ?? position.priority };
}

/** The spec of a task that no deadline ends. */
export function withoutDeadlines(spec: SpecRecord): SpecRecord {
  const { expiresAt: _start, deadlineAt: _end, ...rest } = spec;
  return rest;
}

/** The end of a task whose undo was not completed, whatever has stopped that. */
export function undoFailed(id: string, end: EndedState): EndedState {
  const { error: cause } = end;
  if (cause?.code === "UNDO_FAILED") return end;
  const { stack: _ours, ...error } = failureOf(new UndoFailedError(id, "its steps", cause));
  return amendedEnd(end, { reason: end.reason ?? "error", error }, "failed");
}
