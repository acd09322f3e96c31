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
  const state =
    error && reason
      ? toEnded(open, "failed", open.at, 0, { ...undone, error, reason })
      : toEnded(open, "cancelled", open.at, 0, { ...undone, error: undefined });
  return { ...task, state, stateRevision: task.readRevision, open };
}

/**
 * Predicts the result of an open undo, from the record of its step and, if the step runs a child
 * task, the state of that task.
 *
 * By rule 11 of `worker/steps/engine/README.md`, a successful step is `undone`, and a step without
 * a result only if it has `undoIfUnsure` (stored as `unsure`). The undo is `needless` if the step
 * has failed, never began, or has undone itself. It is `cut-off` if the step was stopped, so that
 * nobody knows what it has done.
 */
export function resultOfUndo(
  undo: StepRecord,
  step: StepRecord | undefined,
  { state }: Partial<TaskAtEnd> = {},
): UndoResult {
  if (state ? state.state === "succeeded" : step?.done && !step.error) return "undone";
  if (step?.kind === "task" && !hasBegun(state ?? {})) return "needless";
  if (undo.unsure) return "undone";
  const wasStopped = state ? state.state === "cancelled" && state.undo !== UNDO.done : !step?.error;
  return wasStopped ? "cut-off" : "needless";
}
