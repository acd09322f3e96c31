/**
 * Interprets what a workflow stores about undoing its steps. When a workflow fails or is cancelled,
 * its children are cancelled, and then the `undo` of each successful step runs, in reverse order
 * (rule 11 in `worker/steps/engine/README.md`).
 *
 * A step with an undo gets a second record, under the key `{step}!undo`, as soon as the step
 * begins. That record has the same type as a step's, and `done` once the undo has ended.
 */

import { generationOf, isDeferred, isUndoing } from "../records/current.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";
import { isUndoKey, stepOfRecord } from "./forgotten-steps.ts";
import type { StepRecord, StoredStep } from "./step-record.ts";

/**
 * The result in the record of an undo. `needless`: its step has failed, never began, or has undone
 * itself. `cut-off`: its step was interrupted, so nobody knows what the step has done.
 */
export type UndoResult = "undone" | "needless" | "cut-off";

/** Whether no step of a task may start any more. */
export function hasClosed(state: StateRecord): boolean {
  return isFinal(state.state) || isUndoing(state);
}

/** Whether a workflow's unfinished descendants must be cancelled. That includes a deferred one. */
export function cancelsSteps(state: StateRecord): boolean {
  return hasClosed(state) || isDeferred(state);
}

/** The records of undos among these, by the keys of their steps. */
export function undosIn(records: Iterable<[string, StoredStep]>): Map<string, StoredStep> {
  const all = [...records].filter(([key]) => isUndoKey(key));
  return new Map(all.map(([key, stored]) => [stepOfRecord(key), stored]));
}

/** Whether the code of an undo that has not succeeded may have run. */
export function hasUndoBegun({ begun, tries, error }: StepRecord): boolean {
  return Boolean(begun || tries || error);
}

/** Whether a task has ended by a cancel without undos. */
export function hasSkippedUndos(state: StateRecord | undefined): boolean {
  return state?.state === "cancelled" && state.cancel?.undo === false;
}

/**
 * Whether a cancel without undos may have interrupted this undo. That is so if the undo had begun
 * and not ended. It is also so if the undo had failed before a manual retry (in an earlier
 * generation), because its record still shows that failure while the retry runs it again.
 */
export function isUndoInDoubt(undo: StepRecord, state: StateRecord | undefined): boolean {
  const isRetried = undo.error !== undefined && generationOf(undo) < generationOf(state);
  return hasSkippedUndos(state) && (undo.done ? isRetried : hasUndoBegun(undo));
}

/**
 * Whether an undo still has to run, given the record of its step. A failed step is undone only if
 * it had `undoIfUnsure` (`unsure`).
 */
export function isUndoOwed(undo: StepRecord, step: StepRecord | undefined): boolean {
  return !undo.done && (undo.unsure === 1 || !step?.error);
}
