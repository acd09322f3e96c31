/** What a task stores about the undo of its steps (rule 11). */

import { isUndoKey, stepOfRecord } from "./forgotten-steps.ts";
import { isDeferred } from "./records/current.ts";
import type { Counts, StateRecord } from "./records/records.ts";
import { isFinal } from "./records/state.ts";
import type { StoredStep } from "./step-record.ts";

/** The values of `undo` in a task's state. A task that ends with `running` was not fully undone. */
export const UNDO = { declared: 1, running: 2, done: 3 } as const;

/**
 * The result in the record of an undo. `needless`: its step has failed, never began, or has undone
 * itself. `cut-off`: its step was stopped, so it is not known what that has done.
 */
export type UndoResult = "undone" | "needless" | "cut-off";

/** Whether a task that has not ended does nothing but undo its steps. */
export function isUndoing({ undo }: Partial<Counts> = {}): boolean {
  return undo === UNDO.running;
}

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
