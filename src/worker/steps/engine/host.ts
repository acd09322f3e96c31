/** What the engine needs from its surroundings, and what it offers to the kinds of steps. */
import type { IdSource } from "../../../base/ids.ts";
import type { LoopWorld } from "../../../base/loop.ts";
import type { Wakeup } from "../../../base/wakeup.ts";
import type { StepStart } from "../../../broker/moves/asleep.ts";
import type { Outcome } from "../../../broker/moves/finish.ts";
import type { Part } from "../../../store/part.ts";
import type { Revision, Store } from "../../../store/store.ts";
import type { Attempt } from "../../../task/attempt.ts";
import type { Middleware } from "../../../task/define/middleware.ts";
import type { AbortReason } from "../../../task/failure.ts";
import type { RetryRecord, SpecRecord, TimeoutRecord } from "../../../task/records/records.ts";
import type { SignalAnswers } from "../kinds/answers.ts";
import type { Undos } from "../kinds/undo.ts";
import type { Journal, StepFacts } from "./journal.ts";
import type { Loop } from "./loop.ts";
import type { Step } from "./step.ts";
import type { Waits } from "./waits.ts";

/** Shared by all workflows of a worker. */
export interface StepsWorld {
  readonly store: Store;
  readonly world: LoopWorld;
  /** Aborts when nothing should be retried any longer. */
  readonly giveUp: AbortSignal;
  readonly middleware: readonly Middleware[];
  readonly resultBytesMax: number;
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
  /** Ends the wait when it rings. */
  readonly wakeup: Wakeup;
}

/** The attempt in which a handler runs: a worker's, or that of `runHandler`. */
export interface StepsHost extends StepsWorld {
  readonly attempt: Attempt;
  readonly spec: SpecRecord;
  readonly nextSequence: IdSource;
  /** The task's time limits. */
  readonly timeout: TimeoutRecord | undefined;
  /** Why the attempt was told to stop. */
  readonly aborted: AbortReason | undefined;
  /** When the handler was called, by the monotonic clock. */
  readonly calledAt: number;
  /** The handler has just been called and has not awaited anything yet. */
  readonly isCalling: boolean;
  /** The worker knows of the task's `own` cancel, or a write has `found` one here or above. */
  readonly cancel: "own" | "found" | undefined;
  /** The worker is stopping. */
  readonly isStopping: boolean;
  /** A worker of an older version takes tasks from this queue. */
  readonly besideOlder: boolean;
  /** Most guards that a part for {@link commit} may have. */
  readonly guardsMax: number;
  /** Commits a part under the attempt's fence. Rejects if the attempt has lost its task. */
  commit(part: Part): Promise<Revision>;
  /** The next commit notes in the task's state that there is something to undo. */
  declaresUndo(): void;
  /** Whether a write that was refused under this fence shows that the attempt has lost its task. */
  lostBy(attempt: Attempt): Promise<boolean>;
  /** Creates tasks under the attempt's fence; rejects like {@link commit}. */
  start(tasks: readonly NewTask[]): Promise<readonly Started[]>;
  /** Applies the retry policy, of the step or else of the task, to what a try has thrown. */
  judge(end: unknown, tries: number, retry: RetryRecord | undefined): Promise<Outcome>;
  /** Whether the task's limits let a further try start; `isSameAttempt`: as the failed one. */
  claimTry(isSameAttempt: boolean): boolean;
  /** A function has exceeded the task's time limit. */
  timedOut(): void;
  /** The handler runs its own code from now on, or waits for steps. Only the former is timed. */
  runs(ownCode: boolean): void;
  /** The handler is about to receive an event. */
  delivers(): void;
  /** How much longer a handler may stay awake that has been idle for `idleMs`. */
  restMs(idleMs: number): number;
  /** The handler gives up its slot, because it waits for nothing but steps. */
  rest(): void;
  /** Resolves to whether the open steps should be read again. */
  wait(pause: Pause): Promise<boolean>;
  /** If the handler has given up its slot: resolves to whether it has one again. */
  resume(): Promise<boolean> | undefined;
  /** Called before an event is delivered. Returns true if the handler is replayed instead. */
  replays?(revision: Revision, isSafe: () => boolean): boolean;
  /** Called before the task sleeps. Resolves to further fields of the outcome. */
  beforeSleep(): Promise<{ readonly share?: number }>;
  /** Ends the attempt, and abandons the handler where it waits. */
  leave(outcome: Outcome): void;
  /** Ends the attempt as if the handler had thrown this. */
  fail(error: unknown): void;
  /** A branch has moved after the task went to sleep, `idleMs` after the last change. */
  leftBehind(idleMs: number): void;
}

/** What a step may use of its workflow. */
export interface Engine {
  readonly host: StepsHost;
  readonly journal: Journal;
  readonly loop: Pick<Loop, "stir" | "ring" | "during" | "lingers">;
  readonly undos: Pick<Undos, "begins" | "ofLosers">;
  readonly answers: Pick<SignalAnswers, "received">;
  /** The steps that are not closed, in the order in which they were requested. */
  readonly open: ReadonlySet<Step>;
  /** The handler has ended or was abandoned. */
  readonly isClosed: boolean;
  /** Where the handler is now, as fields of a record. `late` is 0 directly after an event. */
  whereNow(): Omit<StepFacts, "kind">;
  /** The keys of the steps whose failures an error is, or was caused by. */
  failuresIn(error: unknown): string[];
  /** Rejects an open step, because its scope is closed. */
  abandon(step: Step): void;
}
