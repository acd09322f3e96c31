/**
 * A workflow can declare an undo for each step. If it fails or is cancelled, its successful steps
 * are undone in reverse order before it ends (rule 11 in `worker/steps/engine/README.md`). This
 * file postpones the end for that.
 *
 * Whoever would end the workflow (a worker, a caller of `cancel`, the Beat, or a process that
 * cleans up after a dead worker) stores the result of `beginUndo` instead. That puts the task back
 * in its queue, and saves the intended end as `ending` in its spec, the record of what was
 * enqueued. It also writes the key `over/{id}`, which stops the workflow's remaining steps, as a
 * real end would. A worker then takes the task, runs the undos, and records the saved end.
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

/**
 * Whether a task must undo steps before it ends in the state `end`. `Counts` are the fields that
 * pass from one state of a task to the next.
 */
export function undoesFirst({ undo }: Counts, end: TaskState | string): boolean {
  return undo === UNDO.declared && (end === "failed" || end === "cancelled");
}

/**
 * The spec, state and further writes to store in place of the final state `end`. `from` is the
 * present state, and `also` has the further writes that would have gone with the end.
 */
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
  // The undo continues the last attempt; the next take counts it again. `spent` excludes the
  // attempts so far from the retry policy, so the undo has all its retries.
  const attempt = from.state === "running" ? end.attempt - 1 : end.attempt;
  const resetCounts = { attempt, spent: attempt, lost: 0, accused: 0, undo: UNDO.running };
  const counts = countsOf({
    ...countsOf(end),
    ...resetCounts,
    ...(from.kept && { kept: from.kept }),
  });
  // A request to cancel, and its message to the worker, are deleted, because this answers it.
  const cancelKeys = [taskKey(spec.id, "cancel"), signalKey(from.worker ?? "", spec.id)];
  const cancelKeysToDelete = cancelKeys.filter((key) => !also.some((write) => write.key === key));
  const position = positionOf(spec, from);
  // If the task is still waiting for the `onFailed` hook of an earlier failure, it goes on waiting.
  const { hooks, waitsFor = "" } = from;
  const deferral = deferredUntil(undefined, at + DEFERRED_CHECK_MS);
  const state = hooks
    ? toScheduled(counts, at, { ...position, hooks, waitsFor, ...deferral })
    : toPending(counts, at, position);
  return {
    spec: { ...withoutDeadlines(spec), round: roundOf(spec), ending },
    state,
    also: [...also, ...cancelKeysToDelete.map(del), overWrite(spec.id, at)],
  };
}

/**
 * Adjusts the new state `to`, so that a task goes first in its queue when its undo begins or is
 * retried: it gets the highest priority, and the age of its enqueue. At its end it gets its own
 * priority back. Any other state is returned unchanged.
 */
export function boostedForUndo(task: IndexedTask, from: StateRecord, to: StateRecord): StateRecord {
  if (!to.undo || !isWhole(task) || task.ending?.priority === undefined) return to;
  if (isFinal(to.state)) return amended(to, { priority: task.ending.priority });
  const begins = !isUndoing(from) || isFinal(from.state);
  return begins ? amended(to, { priority: PRIORITY_MAX, sequence: sequenceOf(task) }) : to;
}

/**
 * The queue position of an ended task, with the priority that it had before any undo. compat(data):
 * 0.3.0 leaves the raised priority of an undo in the ended state.
 */
export function ownPosition(spec: SpecRecord, ended: StateRecord): ReadyPosition {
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
export function undoFailed(id: string, end: EndedState): EndedState {
  const { error: cause } = end;
  if (cause?.code === "UNDO_FAILED") return end;
  const { stack: _ours, ...error } = failureOf(new UndoFailedError(id, "its steps", cause));
  return amendedEnd(end, { reason: end.reason ?? "error", error }, "failed");
}
