/** The interfaces between steps, their attempt and their worker. */
import type { IdSource } from "../../base/ids.ts";
import type { LoopWorld } from "../../base/loop.ts";
import type { StepStart } from "../../broker/moves/asleep.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import type { Write } from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempt.ts";
import type { Middleware } from "../../task/middleware.ts";
import type { CancelRecord, RetryRecord, SpecRecord } from "../../task/records.ts";
import type { Remembered, StepRecord } from "../../task/step-record.ts";
import type { Hands } from "../take/hands.ts";
import type { NextTaker } from "../take/next-taker.ts";
import type { AwakeHandlers } from "./awake-handlers.ts";
import type { StepNews } from "./step-news.ts";

/** The attempt whose handler asks for steps. */
export interface StepsHost {
  readonly attempt: Attempt;
  readonly spec: SpecRecord | undefined;
  /** Aborts when the attempt is to stop. */
  readonly signal: AbortSignal;
  /** The request to cancel the task, if the worker knows of one. */
  readonly wish: CancelRecord | undefined;
  /** Its handler has just been called and has not waited for anything yet. */
  readonly isCalling: boolean;
  /**
   * The task's state is being rewritten; `done` resolves to the attempt as it is after that, or to
   * `undefined` if the write was refused.
   */
  marks(done: Promise<Attempt | undefined>): void;
  /**
   * Reports the progress of the steps: now if the handler continues, else with the outcome. Returns
   * false if it does not count, because the handler reports its progress itself.
   */
  stepsAt(percent: number, goesOn: boolean): boolean;
  /** Ends the attempt and abandons its handler where it waits. */
  leave(outcome: Outcome): void;
  /** The store refused a write: the attempt has lost its task. */
  lose(what: string): void;
  /** The handler is about to receive a result. */
  delivers(): void;
  /** The handler waits for steps, and needs neither its slot nor its time limits. */
  rest(): void;
  /** Resolves to whether the handler has a slot again and may continue. */
  resume(): Promise<boolean>;
  /**
   * A branch asks for a step although its task has fallen asleep. The next call of the handler is
   * to stay awake for `awakeMs`.
   */
  leftBehind(awakeMs: number): void;
}

/** Shared by all steps of a worker. */
export interface StepsWorld {
  readonly store: Store;
  readonly world: LoopWorld;
  readonly middleware: readonly Middleware[];
  readonly worker: string;
  readonly hands: Hands;
  readonly resultBytesMax: number;
  readonly nextSequence: IdSource;
  /** Aborts when nothing should be retried any longer. */
  readonly giveUp: AbortSignal;
  /** Takes tasks that start here. */
  next(): Pick<NextTaker, "commit">;
  readonly awake: AwakeHandlers;
  readonly news: StepNews;
  /** How long this handler stays awake while it waits for steps and nothing moves. */
  readonly patienceMs: number;
}

/**
 * Decides about a function without a result: it threw, or returned `snooze` or `retryAt`. Uses the
 * policy of the step, or else that of the task.
 */
export type JudgeStep = (end: unknown, tries: number, retry: RetryRecord | undefined) => Outcome;

/** Gives a step access to its attempt and the other steps. */
export interface StepDesk {
  readonly with: StepsWorld;
  readonly host: StepsHost;
  readonly judge: JudgeStep;
  /** The generation of the task. */
  readonly generation: number;
  /** The record of a step from earlier attempts, if it has been read already. */
  remembered(name: string): Remembered | undefined;
  /** The write that stores a step's record. */
  recordWrite(name: string, record: StepFacts): Write;
  /**
   * Stores a step's record. Resolves to its revision; never if the attempt has lost its task.
   *
   * @throws when the attempt is over.
   */
  remember(name: string, record: StepFacts, also?: readonly Write[]): Promise<Revision>;
  /** A step's record was written at that revision, together with something else. */
  wrote(name: string, revision: Revision): void;
  /** Runs `work` and keeps the task awake until it has ended. */
  during(work: () => Promise<void>): void;
  /**
   * Calls a function of the user, which must not ask for steps itself. Only for work of
   * {@link during}. Never settles if the function may no longer start.
   */
  enter<Out>(name: string, work: () => Out | Promise<Out>): Promise<Out>;
  /** Ends the attempt when all running functions have ended. */
  endBy(outcome: Outcome): void;
  /** Starts a task soon, at the latest when this one falls asleep. */
  want(task: WantedTask): void;
  /** Starts tasks now, unless this one is cancelled. */
  start(tasks: readonly WantedTask[]): Promise<void>;
  /** The state of a step's task, and the revision as of which it was read. */
  stateOf(id: string): Promise<{ readonly entry: Entry | undefined; readonly revision: Revision }>;
  /** Claims a signal for one of the waiting steps. Returns false if another one has it. */
  claim(mail: Entry): boolean;
}

/** A step's record without the fields that are added to every record. */
export type StepFacts = Omit<StepRecord, "at" | "fence">;

/** A task that is to start as a step. */
export interface WantedTask {
  readonly id: string;
  readonly start: StepStart;
  /** It has started at that revision. */
  begun(revision: Revision): void;
  /** Its id belongs to another task; this was recorded at that revision. */
  taken(revision: Revision): void;
}
