/** What a task stores about the undo of its steps (rule 11). */

import { generationOf, isDeferred, isUndoing } from "../records/current.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";
import { isUndoKey, stepOfRecord } from "./forgotten-steps.ts";
import type { StepRecord, StoredStep } from "./step-record.ts";

/**
 * The result in the record of an undo. `needless`: its step has failed, never began, or has undone
 * itself. `cut-off`: its step was stopped, so it is not known what that has done.
 */
export type UndoResult = "undone" | "needless" | "cut-off";

/** Whether no step of a task may start any more. */
export function hasClosed(state: StateRecord): boolean {
  return isFinal(state.state) || isUndoing(state);
}

/** Whether the tasks below this one that have not ended must be cancelled. */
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
 * Whether a cancel without undos may have interrupted this one. A failed undo keeps its record
 * while a manual retry runs it again.
 */
export function isUndoInDoubt(undo: StepRecord, state: StateRecord | undefined): boolean {
  const isRetried = undo.error !== undefined && generationOf(undo) < generationOf(state);
  return hasSkippedUndos(state) && (undo.done ? isRetried : hasUndoBegun(undo));
}

/** Whether an undo that has not ended has something to undo, given the record of its step. */
export function isUndoOwed(undo: StepRecord, step: StepRecord | undefined): boolean {
  return !undo.done && (undo.unsure === 1 || !step?.error);
}
