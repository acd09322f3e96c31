/**
 * Predicts how a step that is still open will end. The end of its workflow cancels it, and a retry
 * waits for that. So a retry decides the same, whether it comes at once or an hour later.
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

/** An open task ends as cancelled, unless it is undoing its steps after a failure. */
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

/** How an open undo will end (rule 11), given the record of its step and the task of that. */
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
