/** What the engine needs from the attempt in which it runs. */

import type { Runtime } from "../../../base/async/loop.ts";
import type { Wakeup } from "../../../base/async/wakeup.ts";
import type { IdSource } from "../../../base/time/ids.ts";
import type { BytesMax } from "../../../base/values/payload.ts";
import type { TryCosts } from "../../../broker/limits/try-costs.ts";
import type { StepStart } from "../../../broker/moves/asleep.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import type { StateSeen } from "../../../broker/moves/next-steps.ts";
import type { Part } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import type { EncodedStore, PlainStore } from "../../../store/views.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import type { Coder } from "../../../task/codec/coder.ts";
import type { Middleware } from "../../../task/define/middleware.ts";
import type { AbortReason } from "../../../task/failure.ts";
import type { RetryRecord, SpecRecord, TimeoutRecord } from "../../../task/records/records.ts";
import type { RunningTry } from "./scope.ts";
import type { Waits } from "./waits.ts";

/** Shared by all workflows of a worker. */
export interface StepsDeps {
  readonly store: PlainStore;
  readonly runtime: Runtime;
  /** Aborts when nothing should be retried any longer. */
  readonly giveUp: AbortSignal;
  readonly middleware: readonly Middleware[];
  readonly resultBytesMax: BytesMax;
}

/** A task that is to be created. */
export type NewTask = Omit<StepStart, "taken">;

/**
 * What became of a {@link NewTask}: it was created at a revision, it `existed` from an earlier try,
 * its id is `taken` by another task, or the store has `no room` for new tasks.
 */
export interface Started {
  readonly is: "created" | "existed" | "taken" | "no room";
  readonly revision: Revision;
}

/** One wait of a handler that stays in memory. */
export interface Pause {
  readonly waits: Waits;
  /** Its longest duration; may be `Infinity`. */
  readonly ms: number;
  /** The handler waits for nothing but steps. */
  readonly rests: boolean;
  /** Ends the wait early. */
  readonly wakeup: Wakeup;
}

/** Writes to the store under the attempt's fence. */
export interface HostCommits {
  /** Most guards that a part for {@link commit} may have. */
  readonly guardsMax: number;
  /** Commits a part under the attempt's fence. Rejects if the attempt has lost its task. */
  commit(part: Part): Promise<Revision>;
  /** The next commit notes in the task's state that there is something to undo. */
  declaresUndo(): void;
  /** Ties later records to a transactional step's row. Call the result if the row may be lost. */
  dependOnRow?(): () => void;
  /** Stores the progress that the handler has reported, before any later commit. */
  flushProgress?(): void;
  /** Whether a write that was refused under this fence shows that the attempt has lost its task. */
  lostBy(attempt: Attempt): Promise<boolean>;
  /**
   * Creates tasks under the attempt's fence; rejects like {@link commit}. `noneRuns`: the workflow
   * has no other task under way.
   */
  start(tasks: readonly NewTask[], noneRuns?: boolean): Promise<readonly Started[]>;
}

/** The handler's slot in its worker, which it gives up while it waits for steps. */
export interface HostSlot {
  /** How much longer the handler may stay awake, after being idle for `idleMs`. */
  restMs(idleMs: number): number;
  /** The handler gives up its slot, because it waits for nothing but steps. */
  rest(): void;
  /** Resolves to whether the open steps should be read again. */
  wait(pause: Pause): Promise<boolean>;
  /** If the handler has given up its slot: resolves to whether it has one again. */
  resume(): Promise<boolean> | undefined;
  /** Called before the task sleeps. Resolves to further fields of the outcome. */
  beforeSleep(): Promise<{ readonly share?: number }>;
  /** A branch has continued after the task went to sleep, `idleMs` after the last change. */
  onLateActivity(idleMs: number): void;
}

/** Applies the task's retry policy, limits and timeouts to its steps. */
export interface HostPolicy {
  /** The task's time limits. */
  readonly timeout: TimeoutRecord | undefined;
  /** Applies the retry policy, of the step or else of the task, to what a try has thrown. */
  judge(
    end: unknown,
    tries: number,
    retry: RetryRecord | undefined,
    isUndo: boolean,
  ): Promise<Outcome>;
  /** Whether the limits allow a retry now. `isSameAttempt`: the step failed in this attempt. */
  claimTry(isSameAttempt: boolean): boolean;
  /** A function has exceeded the task's time limit. */
  timedOut(): void;
  /** The task's timeout counts while the handler runs its own code, not while it awaits steps. */
  runs(ownCode: boolean): void;
}

/** The budgets of a task, as the tries of its steps pay them. */
export interface HostBudgets {
  /** Charges a try. Resolves to `undefined` if only another attempt can start it. */
  charge(cost: number): Promise<TryCosts | undefined>;
  /** The costs of a try that has begun without an estimate. */
  uncharged(): TryCosts;
}

/**
 * How a call of the handler has ended. `stopped`: by a cancel or the total timeout. `retried`: it
 * has failed, and is called again. `paused`: it is called again without having failed.
 */
export type HandlerEnd = "succeeded" | "failed" | "stopped" | "retried" | "paused";

/** What the streams of a task need to know about its steps. */
export interface HostStreams {
  /** A write outside of steps was refused, and {@link requireHandled} has not seen that yet. */
  readonly hasNewRefusal: boolean;
  /** Rejects if a refused write of this try, or else of the handler, was not handled. */
  requireHandled(call?: RunningTry): Promise<void> | undefined;
  /** The handler requests a step or a race. Throws if it has used a stream in a wrong way. */
  requests(): void;
  /** The handler is about to receive the event of this step or race. */
  delivers(key: string): void;
  /** The task of this step is about to start, or has started, and its streams are to be shown. */
  shows(key: string, name: string): void;
  /** The task of this step is not to be shown, although an earlier call may have shown it. */
  hides(key: string): void;
  /** This function is tried again, now or later. */
  repeats(key: string): void;
  /** Resolves when all chunks so far are stored. Rejects if the attempt has lost its task. */
  flush(): Promise<void>;
  /** The same, after the call of the handler has ended. */
  end(end: HandlerEnd): Promise<void>;
}

/** The attempt in which a handler runs: a worker's, or that of `runHandler`. */
export interface StepsHost extends StepsDeps {
  readonly attempt: Attempt;
  readonly spec: SpecRecord;
  readonly nextSequence: IdSource;
  readonly commits: HostCommits;
  readonly slot: HostSlot;
  readonly policy: HostPolicy;
  /** Every divergence pauses the workflow (rule 16). */
  readonly isStrict: boolean;
  /** Only work counts, because the strict replay merely checks a lenient workflow. */
  readonly ignoresWaits?: boolean;
  /** The loop only replays and judges the history, and then releases the task. */
  readonly isDry?: boolean;
  readonly coder?: Coder;
  /** The store without decoding, for the records of other tasks. */
  readonly encodedStore?: EncodedStore;
  /** Aborts when the worker has lost its lease. */
  readonly leaseLost?: AbortSignal;
  /** Aborts when the store has lost writes; see `store/epochs.ts`. */
  readonly epochEnded?: AbortSignal;
  /** Set if the task has a budget. */
  readonly budgets?: HostBudgets | undefined;
  /** Set once the task uses streams. */
  readonly streams?: HostStreams | undefined;
  /** Why the attempt was told to stop. */
  readonly aborted: AbortReason | undefined;
  /** When the handler was called, by the monotonic clock. */
  readonly calledAt: number;
  /** The handler has just been called and has not awaited anything yet. */
  readonly isCalling: boolean;
  /** The handler has just been called, and no timer or I/O can have run since. */
  readonly isBeforeIo?: boolean;
  /** `own`: the worker got a cancel request. `found`: a write met one, maybe of an ancestor. */
  readonly cancel: "own" | "found" | undefined;
  /** The worker was told that a cancel without undos has ended the task. */
  readonly skipsUndos?: boolean;
  /** The worker is stopping. */
  readonly isStopping: boolean;
  /** The worker has lost its lease, so not even tasks start. */
  readonly hasLostLease?: boolean;
  /** The last success that the worker has stored under the key of a state. */
  ownSuccess?(key: string): StateSeen | undefined;
  /** The handler is about to receive an event. */
  delivers(): void;
  /** Called before an event is delivered. Returns true if the handler is replayed instead. */
  replays?(revision: Revision, isSafe: () => boolean): boolean;
  /** As {@link HostStreams.shows}, in the call of the handler that has this prefix. */
  shows?(key: string, name: string, prefix: string): void;
  /** Awaited before the tasks of forgotten steps are removed. */
  forgets?(steps: ReadonlyMap<string, unknown>): Promise<void>;
  /** Whether a cancel without undos has ended this task, or one above it. */
  isTerminated?(): Promise<boolean>;
  /** Called when an error pauses the workflow. */
  pauses?(error: unknown): void;
  /** Ends the attempt, and abandons the handler where it waits. */
  leave(outcome: Outcome): void;
  /** Ends the attempt as if the handler had thrown this. */
  fail(error: unknown): void;
}
