/**
 * Predicts how the child tasks and undos of an ended workflow will end, if they are still open.
 *
 * When a workflow ends, its open child tasks are cancelled, which takes a while. A manual retry
 * waits for that before it runs. So the retry is planned with the predicted ends, and makes the
 * same decision whether it is requested at once or an hour later.
 */
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasBegun, UNDO } from "../../task/records/current.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { type EndedState, isEnded, type StateRecord } from "../../task/records/state-record.ts";
import type { StepRecord } from "../../task/steps/step-record.ts";
import type { UndoResult } from "../../task/steps/undo.ts";

/** A task as it has ended, or as it will. */
export interface TaskAtEnd extends StoredTask {
  readonly state: EndedState;
  /** Its real state, if it has not ended yet. */
  readonly open?: StateRecord;
}

/**
 * Returns the task with its final state. An open task is predicted to end as cancelled, unless it
 * has failed and is undoing its steps: then it ends with that failure, which `spec.ending` holds.
 */
export function asEnded(task: StoredTask): TaskAtEnd {
  const open = currentState(task.spec, task.state);
  if (isEnded(open)) return { ...task, state: open };
  const { error, reason } = task.spec.ending ?? {};
  const undone = open.undo ? { undo: UNDO.done } : undefined;
  const keepMs = 0;
  const state =
    error && reason
      ? toEnded(open, "failed", open.at, keepMs, { ...undone, error, reason })
      : toEnded(open, "cancelled", open.at, keepMs, { ...undone, error: undefined });
  // The end is still to come, so it gets the latest revision that is known.
  return { ...task, state, stateRevision: task.readRevision, open };
}

/**
 * Predicts the result of an open undo, from the record of its step and, if the step runs a child
 * task, the state of that task. The first of these that applies to the step decides:
 *
 * - It has succeeded: `undone`.
 * - Its task never began: `needless`.
 * - It has `undoIfUnsure` (stored as `unsure`): `undone`.
 * - It was stopped, so that nobody knows what it has done: `cut-off`.
 * - It has failed, or has undone itself: `needless`.
 */
export function resultOfUndo(
  undo: StepRecord,
  step: StepRecord | undefined,
  { state }: Partial<TaskAtEnd> = {},
): UndoResult {
  const hasSucceeded = state ? state.state === "succeeded" : step?.done && !step.error;
  if (hasSucceeded) return "undone";
  if (step?.kind === "task" && !hasBegun(state ?? {})) return "needless";
  if (undo.unsure) return "undone";
  const wasStopped = state ? state.state === "cancelled" && state.undo !== UNDO.done : !step?.error;
  return wasStopped ? "cut-off" : "needless";
}
