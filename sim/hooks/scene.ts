/** What the checks of hooks share. */
import type { SpecRecord } from "../../src/task/records/records.ts";
import type { TaskState } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { Finding } from "../oracle/finding.ts";

/** A state that a revision has written. */
export interface Move {
  readonly id: string;
  readonly from: TaskState | undefined;
  readonly to: TaskState;
  readonly state: StateRecord;
  /** The spec before the revision, and after it. */
  readonly before: SpecRecord | undefined;
  readonly spec: SpecRecord | undefined;
}

/** A task above another one, and whether it has forgotten the step that leads to that one. */
export interface Above {
  readonly id: string;
  readonly isForgotten: boolean;
}

/** The store as of the current revision. */
export interface HookScene {
  above(id: string): readonly Above[];
  /** Whether a task, or one below it, has not ended. */
  isActive(id: string): boolean;
  /** Whether a task below it has not ended. */
  isActiveBelow(id: string): boolean;
  fail(invariant: Finding["invariant"], subject: string, what: string): void;
}
