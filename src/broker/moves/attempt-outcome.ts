/** How an attempt can end, and what the part that ends it is made from. */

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
      /** Set if another attempt would follow, had one been left. Not stored. */
      readonly exhausted?: { readonly thrown: unknown };
    })
  | (Undone & {
      readonly kind: "cancelled";
      readonly cancel: CancelFacts;
      /** How the attempt's program ended. */
      readonly exit?: TaskFailure;
    })
  | {
      readonly kind: "retry";
      readonly error: TaskFailure;
      readonly delayMs: number;
      /** Whether the pause ends at a date that the handler has given. */
      readonly dated?: boolean;
      readonly outcome: AttemptOutcome;
      /** A step failed: its record. The failure does not count against the task. */
      readonly step?: Write;
    }
  /** Put off by the handler: the attempt does not count, and the task waits for a time. */
  | {
      readonly kind: "snoozed";
      readonly delayMs: number;
      readonly waitsFor?: string;
      /** Why this worker cannot go on with the task, though another one might. */
      readonly pausedBy?: TaskFailure;
      /** What has to change then. It is stored in place of `waitsFor`. */
      readonly pause?: PauseCause;
      /** It starts over with this input. */
      readonly again?: TakenInput;
      /** It waits for an agent, and resumes earlier if one has a free slot. */
      readonly calls?: AgentWait;
      /** Its agent has stopped. */
      readonly stopped?: true;
      /** No agent has accepted it, so this attempt has begun nothing. */
      readonly unbegun?: true;
      /** The agent has changed since `calls` was read, so the part is not guarded by it. */
      readonly unguarded?: true;
    }
  /** Given back: the attempt does not count, and the task returns to its old position. */
  | { readonly kind: "released"; readonly spec?: SpecRecord; readonly defers?: Deferral }
  | Sleep;

/** A released task waits for other tasks; see `defer.ts`. */
export interface Deferral {
  readonly waitsFor: string;
}

/** The facts that {@link finishPart} needs besides the outcome. */
export interface FinishFacts {
  readonly at: number;
  /** Generates the position of the next attempt in the queue; used only for a retry. */
  readonly nextSequence: IdSource;
  readonly retention: RetentionRecord;
  /** `undefined` if the spec could not be read. */
  readonly spec: SpecRecord | undefined;
  /** The size of the spec's record, if it is known already. */
  readonly specBytes?: number | undefined;
  /** The store has seeds, so a hook gets one; see `task/steps/seeds.ts`. */
  readonly seeds?: boolean;
  /** This end answers a requested cancellation. */
  readonly acknowledge?: boolean;
  /** Further writes of the part, such as the last progress, or deleting an in-flight list. */
  readonly also: readonly Write[];
  /** Needed for steps: the states of their parents. */
  readonly parents?: Parents;
  /** All child tasks have ended. */
  readonly stepsEnded?: boolean;
  /** Its handler still runs, so its permits stay taken. */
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

/** A part that ends an attempt, and the one that removes its task afterwards, if it is not kept. */
export interface FinishPart extends Ending {
  readonly sweep: Part | undefined;
}
