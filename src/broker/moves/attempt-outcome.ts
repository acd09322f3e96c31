/**
 * The types that describe the end of an attempt, which is one run of a task's handler. The process
 * that ran it decides on an `Outcome`. `finishPart` in `finish.ts` combines that with the
 * `FinishFacts` into a `Part`: the conditional transaction that ends the task, or lets it wait
 * again.
 */

import type { IdSource } from "../../base/time/ids.ts";
import type { Part, Write } from "../../store/part.ts";
import type { AgentWait } from "../../task/define/outcome.ts";
import type { TakenInput } from "../../task/define/taken-input.ts";
import type { TaskFailure } from "../../task/failure.ts";
import type { PauseCause } from "../../task/records/current.ts";
import type { FailReason } from "../../task/records/entry-records.ts";
import type {
  AttemptOutcome,
  CancelFacts,
  RetentionRecord,
  SpecRecord,
} from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import type { Sleep } from "./asleep.ts";
import type { Ending } from "./expiry.ts";
import type { Parents } from "./parents.ts";

/** Set in the end of a workflow that has undone all of its steps. */
type Undone = { readonly undone?: true };

/** The outcome of an attempt, decided by the process that ran it. */
export type Outcome =
  | { readonly kind: "succeeded"; readonly result: unknown }
  | (Undone & {
      readonly kind: "failed";
      readonly error: TaskFailure;
      readonly reason: FailReason;
      /** Set if the error would be retried, but no attempts are left. Not stored. */
      readonly exhausted?: { readonly thrown: unknown };
    })
  | (Undone & {
      readonly kind: "cancelled";
      readonly cancel: CancelFacts;
      /** For a task that runs a program: how that program exited. */
      readonly exit?: TaskFailure;
    })
  | {
      readonly kind: "retry";
      readonly error: TaskFailure;
      readonly delayMs: number;
      /** Whether the handler has given the end of the delay as a date. */
      readonly dated?: boolean;
      /** How the attempt is listed in the task's history. */
      readonly outcome: AttemptOutcome;
      /** Set if it was a step that failed: the write of its record. The task uses no attempt. */
      readonly step?: Write;
    }
  /** Put off by the handler: the attempt does not count, and the task waits for a time. */
  | {
      readonly kind: "snoozed";
      readonly delayMs: number;
      readonly waitsFor?: string;
      /** Set if this worker cannot go on with the task, though another one might: the reason. */
      readonly pausedBy?: TaskFailure;
      /**
       * With `pausedBy`: what has to change for the task to go on. Stored in place of `waitsFor`.
       */
      readonly pause?: PauseCause;
      /** The task starts over with this input, as after `again()`. */
      readonly again?: TakenInput;
      /** The task waits for an agent, and resumes before the delay ends if one has a free slot. */
      readonly calls?: AgentWait;
      /** The agent that had the task's call has stopped. */
      readonly stopped?: true;
      /** No agent has accepted the call, so this attempt has begun no work. */
      readonly unbegun?: true;
      /**
       * Normally the part requires that the agent is as `calls` saw it. This drops that condition,
       * after the agent has changed.
       */
      readonly unguarded?: true;
    }
  /**
   * Given back: the attempt does not count, and the task returns to its old position in its queue.
   * With `spec`, it gets that new spec (the record of what was enqueued). With `defers`, it first
   * waits for other tasks.
   */
  | { readonly kind: "released"; readonly spec?: SpecRecord; readonly defers?: Deferral }
  | Sleep;

/** Says that a released task stays scheduled until other tasks have ended, and names them. */
export interface Deferral {
  readonly waitsFor: string;
}

/** What `finishPart` needs to know besides the outcome. */
export interface FinishFacts {
  readonly at: number;
  /** Generates the position of the next attempt in the queue; used only for a retry. */
  readonly nextSequence: IdSource;
  readonly retention: RetentionRecord;
  /** `undefined` if the spec could not be read. */
  readonly spec: SpecRecord | undefined;
  /** The size of the spec's record, if it is known already. */
  readonly specBytes?: number | undefined;
  /**
   * Whether the store's format has seeds, from which a task that etask creates derives its
   * idempotency keys. If so, an `onFailed` hook that this end creates gets one.
   */
  readonly seeds?: boolean;
  /** This end answers a request to cancel the task, so the request is deleted. */
  readonly acknowledge?: boolean;
  /** Further writes of the part, such as the last progress report. */
  readonly also: readonly Write[];
  /** Needed if the task is a step of a workflow: the cache of its parent's state. */
  readonly parents?: Parents;
  /** All child tasks have ended. */
  readonly stepsEnded?: boolean;
  /** The handler is still running, so the task's permits of limits stay taken. */
  readonly leavesPermits?: boolean;
  /** The next run, for a snooze that starts the task over. */
  readonly startOver?: StartOver;
}

/** The records of a task's next run, and the further writes of its commit. */
export interface StartOver {
  readonly spec: SpecRecord;
  readonly state: StateRecord;
  readonly writes: readonly Write[];
}

/**
 * The part that ends an attempt. If the task ends, has a retention of 0, and neither has steps nor
 * is one, `sweep` is a second part that removes it afterwards.
 */
export interface FinishPart extends Ending {
  readonly sweep: Part | undefined;
}
