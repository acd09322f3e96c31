/**
 * What the state of a scheduled task stores about two kinds of waits: that of a deferred run, and
 * that of a workflow which sleeps between its steps. A flag is stored as 1, or is absent.
 */
import type { TaskFailure } from "../failure.ts";
import type { FieldTypes, RecordOf } from "./record-schema.ts";
import type { SpecRecord, SpecSummary } from "./spec-record.ts";

/** The field types that the tables in this file can name. */
export interface WaitFieldTypes extends FieldTypes {
  readonly nextSteps: readonly NextStep[];
  readonly spec: SpecRecord;
  readonly task: SpecSummary;
}

/** The fields of {@link DeferredRecord}. */
export const DEFERRED = {
  /**
   * The Beat's next check, and so the `dueAt` of the state. compat(data): the two differ if a
   * release before 0.5.0 has rescheduled the task.
   */
  checkAt: "number?",
  /** The run's own due time. */
  dueAt: "number?",
  /** 1: its total timeout has begun and keeps counting, as in the next round of a loop. */
  loop: "number?",
} as const;

/**
 * The times of a deferred run: one that waits until the steps or hooks of earlier runs, or the
 * tasks that it replaces, have ended; see `broker/retry/deferral.ts`.
 */
export interface DeferredRecord extends RecordOf<typeof DEFERRED> {}

/** The fields of {@link AsleepRecord}. */
export const ASLEEP = {
  /** The tasks whose end wakes the workflow; at most 16. */
  on: "ids",
  /** 1: any other step that does not succeed wakes it, too. */
  failures: "number?",
  /** The signals that wake it. */
  signals: "texts?",
  /** Steps that begin while it sleeps. */
  next: "nextSteps?",
  /** When the workflow resumes by itself. If absent, `dueAt` is a check for a missed wake-up. */
  until: "number?",
  /** When the first of its waits becomes a finding, and the `warnAfter` of that wait. */
  warnAt: "number?",
  warnMs: "number?",
  /** Progress in percent that the end of each step adds; see `step-progress.ts`. */
  share: "number?",
  /** The workflow waits only for the last tasks of maps that a failure has stopped. */
  stopping: "number?",
  /** The fields of the task that are needed to wake it. */
  task: "task",
} as const;

/** How a task that sleeps between two of its steps is woken. */
export interface AsleepRecord extends RecordOf<typeof ASLEEP, WaitFieldTypes> {
  readonly failing?: FailingStep;
}

/** A step that waits for another try: how many have failed, and when and why the last one did. */
export interface FailingStep {
  readonly tries: number;
  readonly at: number;
  readonly error: TaskFailure;
  /** The step is a `ctx.transaction` that waits for its database, and `error` is the refusal. */
  readonly blocked?: 1;
}

/** The checked fields of {@link NextStep}. */
export const NEXT_STEP = {
  after: "ids",
  names: "texts?",
  /** Without its input. */
  spec: "spec",
} as const;

/** A step that begins once the steps in `after` have succeeded, with their results as its input. */
export interface NextStep extends Joined, RecordOf<typeof NEXT_STEP, WaitFieldTypes> {
  /** Fields of its record that only the handler knows; see `step-record.ts`. */
  readonly asked?: object;
}

/** How the results of steps form an input: as an object, a list, or the only result itself. */
export interface Joined {
  /** The names of the object's fields, one per result. */
  readonly names?: readonly string[];
  readonly list?: 1;
}
