/** What the checks of a history get to see of a task. */
import type { Revision } from "../../src/store/store.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";

/** One task as of a revision. */
export interface TaskNow {
  spec: SpecRecord | undefined;
  state: StateRecord | undefined;
  stateRevision: Revision;
  /** Its keys under each index. */
  readonly ready: Map<string, { readonly revision: number; readonly attempt: number | undefined }>;
  readonly due: Set<string>;
  readonly calls: Set<string>;
  readonly expire: Set<string>;
  readonly failed: Set<string>;
  /**
   * Shared expire entries that list it, with their revisions. They may still do so after a change.
   */
  readonly listed: Map<string, Revision>;
}

/** The change of one task's state at one revision. */
export interface TaskStep {
  readonly revision: Revision;
  readonly id: string;
  readonly before: StateRecord | undefined;
  /** The revision of `before`; 0 if there was none. */
  readonly beforeRevision: Revision;
  /** `undefined`: the record was deleted. */
  readonly next: StateRecord | undefined;
  /** An agent has accepted a call of the task. */
  readonly isAtNode?: boolean;
  /** The task after the revision; without `spec` if it was removed. */
  readonly task: TaskNow;
}

/**
 * Whether a running attempt has only recorded that its task has steps or an undo, has begun, or is
 * left at a node.
 */
export function isNoted({ before, next, isAtNode }: TaskStep): boolean {
  if (before?.state !== "running" || next?.state !== "running") return false;
  if (next.takenAt !== before.takenAt || next.worker !== before.worker) return false;
  if (next.steps === 1 && before.steps !== 1) return true;
  if (next.undo === 1 && before.undo === undefined) return true;
  return next.hand === before.hand && (next.began !== before.began || isAtNode === true);
}

/** Whether a task does nothing but undo its steps, or has ended because an undo failed. */
export function undoes(state: StateRecord | undefined): boolean {
  return state?.undo === 2;
}

/** Whether a task puts off its end, to undo its steps first. */
export function beginsUndo(
  before: StateRecord | undefined,
  next: StateRecord | undefined,
): boolean {
  return undoes(next) && !undoes(before);
}
