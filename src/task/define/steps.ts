/**
 * The public types of a workflow's steps: the methods of `ctx` in {@link TaskSteps}, their options,
 * and their errors. The implementation is in `worker/steps/`.
 */

import type { Arrived } from "../../base/async/arrived.ts";
import { EtaskError } from "../../base/errors.ts";
import type { Instant } from "../../base/time/date.ts";
import type { Duration } from "../../base/time/duration.ts";
import { type CopiedCause, type FailureHints, rebuildError, type TaskFailure } from "../failure.ts";
import { withFacts } from "../failure-facts.ts";
import type { Callback, CallbackOptions } from "./callback.ts";
import type { DelayOptions, OptionFor } from "./enqueue-options.ts";
import type { Directive } from "./outcome.ts";
import type { StoredRetryOptions } from "./retry-policy.ts";
import type { Heard, Signal } from "./signal.ts";
import type { TimeoutOptions } from "./timeout.ts";
import type { TransactionSource } from "./transaction-step.ts";

/** How a step with a result of type `Out` is undone. */
export interface UndoOptions<Out = unknown> {
  /**
   * Called with the step's result if the workflow fails for good, is cancelled or runs out of time,
   * or if the step's branch loses a race. It runs like the function of a step.
   */
  readonly undo?: { call(result: Out, step: UndoContext): unknown }["call"] | undefined;
  /**
   * With `true`, `undo` is also called if the step has failed or was interrupted. It then gets
   * `undefined` as the result. Default false.
   */
  readonly undoIfUnsure?: false | undefined;
  /** The retry policy of `undo`. Default: the `retry` option of this call, else the workflow's. */
  readonly undoRetry?: StoredRetryOptions | undefined;
}

/** How a step is undone that may have had its effect although it has no result. */
export interface UndoIfUnsureOptions<Out = unknown> extends Pick<UndoOptions, "undoRetry"> {
  /** Also calls `undo` if the step has failed or was interrupted. */
  readonly undoIfUnsure: true;
  /** Gets `undefined` if the step has no result. Use `stepIdempotencyKey` to look up its effect. */
  readonly undo: (result: Out | undefined, step: UndoContext) => unknown;
}

/** What an undo gets. `id`, `attempt` and `signal` are those of the undo itself. */
export interface UndoContext extends StepContext {
  /** The `id` that the step's function got, or the id of the step's task. */
  readonly stepId: string;
  /** The `id` that the step's function got, or the `ctx.idempotencyKey` of the step's task. */
  readonly stepIdempotencyKey: string;
}

/** Options of a function that runs as a step. */
export interface StepOptions<Out = unknown> extends UndoOptions<Out> {
  /** The retry policy of this step. It holds no functions. Default: the workflow's `retry`. */
  readonly retry?: StoredRetryOptions | undefined;
  /** The time limit of each try, from 10 ms to 24 days. Default: the workflow's `timeout`. */
  readonly timeout?: Duration | TimeoutOptions | undefined;
  /**
   * The estimated cost of each try, which is charged to the task's budgets. No try starts while one
   * of them is overdrawn or paused. Does nothing without a budget, or for NaN.
   */
  readonly cost?: number | undefined;
  /** Allows a result of 1 MiB, even if the app's `payloadBytesMax` is less. Default false. */
  readonly largeResult?: boolean | undefined;
  /**
   * For renaming a step: up to 10 other names under which a release of your code has recorded it. A
   * workflow that has recorded one of them keeps that step, with its result, its `id` and its undo.
   */
  readonly formerly?: readonly string[] | undefined;
}

/** What the function of a step gets. */
export interface StepContext {
  /** A UUID that is the same for every try of this step, and for no other: an idempotency key. */
  readonly id: string;
  /** The number of this try, from 1. */
  readonly attempt: number;
  /** Aborts when this try must stop: its time is up, its race is lost, or the task must stop. */
  readonly signal: AbortSignal;
  /**
   * Replaces the estimated `cost` of this try, whether it then fails or not, for all budgets of the
   * task or for the one named `limit`. Does nothing without a budget.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `cost` is a number from 0.
   */
  setCost(cost: number, options?: { readonly limit?: string | undefined }): void;
}

/** The winner of a race of named branches, as a union that `name` discriminates. */
export type RaceWinner<Branches extends Readonly<Record<string, () => unknown>>> = {
  [Name in keyof Branches]: {
    name: Name extends number ? `${Name}` : Name;
    value: Awaited<ReturnType<Branches[Name]>>;
  };
}[keyof Branches];

/** Options of a task that runs as a step; all others come from its definition. */
export interface RunOptions extends Pick<DelayOptions, OptionFor<"step">> {
  /** The name of the step. Default: that of the task. */
  readonly as?: string | undefined;
  /**
   * `false` runs a task without the `unique`, `throttle` or `debounce` of its definition. They
   * cannot apply to a child, so without this such a task pauses the workflow.
   */
  readonly unique?: false | undefined;
  /**
   * For renaming a step: up to 10 other names under which a release of your code has recorded it,
   * with the same task. A workflow that has recorded one of them keeps that step, with its child
   * tasks and its undo.
   */
  readonly formerly?: readonly string[] | undefined;
  /**
   * With `true`, the readers of a stream of this workflow also get the child's stream of that name.
   * Default false.
   */
  readonly streams?: boolean | undefined;
  /**
   * Allows the child an input and a result of 1 MiB, even if `payloadBytesMax` is less. Default
   * false.
   */
  readonly largeResult?: boolean | undefined;
}

/** Options of many tasks that run as one step. */
export interface MapOptions extends Omit<RunOptions, "streams" | "largeResult"> {
  /**
   * Number of inputs per task, 1 to 10,000. The task handles them one after the other, as if each
   * had a task of its own; for short work this costs far less. Default 1.
   */
  readonly chunk?: number | undefined;
  /** How many tasks may wait or run at the same time, 1 to 10,000. Default 10,000. */
  readonly open?: number | undefined;
  /**
   * `"stop"`, the default: after a failure no more tasks start, and the step fails when the running
   * ones have ended. `"collect"`: all tasks run, and the results include the failures.
   */
  readonly failures?: "stop" | "collect" | undefined;
}

/** The results of many tasks, which are read page by page. */
export interface StepResults<Out> extends AsyncIterable<Out> {
  /** Number of inputs. */
  readonly count: number;
  /** Number of inputs that did not succeed. */
  readonly failed: number;
  /** The results of those that succeeded, in the order of their inputs. */
  toArray(): Promise<Out[]>;
  /** The errors of the others, in the same order. */
  failures(): AsyncIterable<StepFailedError>;
}

// An overload with a timeout comes first, so that a timeout of the type `any` counts as one.
type WithTimeout = { readonly timeout: Duration | Instant };
type NoTimeout = { readonly timeout?: undefined };

/** Options of a wait for a signal. */
export interface SignalOptions {
  /**
   * Ends the wait with `undefined` if no signal has come within this duration, or by this date. At
   * most 10 years; a negative duration is over at once. Default: no limit.
   */
  readonly timeout?: Duration | Instant | undefined;
  /** Reports the wait as a finding after this time, without ending it. From 1 s to 10 years. */
  readonly warnAfter?: Duration | undefined;
  /** The name of the step. Default: that of the signal. */
  readonly as?: string | undefined;
}

/**
 * The steps of a task. Each is identified by its name and done once, however often the handler is
 * called. A name that is used again is numbered, as `send#2`. See the guide on workflows.
 */
export interface TaskSteps {
  // `run` and `map` take a task, so `task.ts` declares them.

  /**
   * The time of the last event that the handler has received, in milliseconds since the epoch;
   * before the first one, when it was first called. The same in every replay, unlike `Date.now()`.
   */
  now(): number;
  /** Runs a function as a step that is undone even if it has failed or was cut off. */
  step<Out>(
    name: string,
    work: (step: StepContext) => Out | Directive | Promise<Out | Directive>,
    options: Omit<StepOptions, keyof UndoOptions> & UndoIfUnsureOptions<NoInfer<Arrived<Out>>>,
  ): Promise<Arrived<Out>>;
  /**
   * Runs a function as a step. Its result is stored, and returned at once when the handler is
   * called again. A failure is retried by the task's `retry` policy; the function may also return
   * `snooze` or `retryAt`.
   *
   * @throws StepFailedError (`STEP_FAILED`) when it has failed and is not retried any more.
   */
  step<Out>(
    name: string,
    work: (step: StepContext) => Out | Directive | Promise<Out | Directive>,
    options?: StepOptions<NoInfer<Arrived<Out>>>,
  ): Promise<Arrived<Out>>;
  /**
   * Runs a function as a step in a transaction of your PostgreSQL database. The result is recorded
   * in that transaction, so its writes commit exactly once. `db` is a pool of pg, Drizzle, Prisma,
   * or a function such as `(work) => db.transaction(work)`.
   *
   * @throws StepFailedError (`STEP_FAILED`) when it has not committed and is not retried any more.
   */
  transaction<Tx, Out>(
    name: string,
    db: TransactionSource<Tx>,
    work: (tx: Tx, step: StepContext) => Out | Directive | PromiseLike<Out | Directive>,
    options?: Omit<
      StepOptions<NoInfer<Arrived<Out>>>,
      "undoIfUnsure" | "cost" | "largeResult" | "formerly"
    >,
  ): Promise<Arrived<Out>>;
  /**
   * Waits for several steps, in a list or by name. With many steps, the task wakes far less often
   * than if it waited for each.
   */
  all<const Parts extends readonly unknown[] | Readonly<Record<string, unknown>>>(
    parts: Parts,
  ): Promise<{ -readonly [Part in keyof Parts]: Awaited<Parts[Part]> }>;
  /**
   * Calls all functions, and returns the name and value of the first one to settle. The steps of
   * the others stop, however deeply they are nested, and reject with a `ScopeClosedError`.
   */
  race<Branches extends Readonly<Record<string, () => unknown>>>(
    branches: Branches,
  ): Promise<RaceWinner<Branches>>;
  /**
   * Waits for the first of several steps, as `Promise.race` does. A loser is stopped only if it is
   * directly the promise of a task, a map or a callback, and the handler does not also wait for it
   * elsewhere.
   */
  race<const Parts extends readonly unknown[]>(parts: Parts): Promise<Awaited<Parts[number]>>;
  /**
   * Sleeps for a duration or until a date, at most 10 years. A date comes before every later event,
   * however late the workers are. A negative duration is due now, and so is a date from before the
   * task's creation.
   */
  sleep(name: string, time: Duration | Instant): Promise<void>;
  /**
   * Waits for a signal and returns its value, `true` if it has none; `undefined` if the timeout
   * passes first.
   */
  waitFor<Value>(
    signal: Signal<Value>,
    options: SignalOptions & WithTimeout,
  ): Promise<Heard<Value> | undefined>;
  /** Waits for a signal, however long that takes, and returns its value, `true` if it has none. */
  waitFor<Value>(signal: Signal<Value>, options?: SignalOptions & NoTimeout): Promise<Heard<Value>>;
  /** The same for options that may have a timeout. The result is `undefined` if it passes first. */
  waitFor<Value>(signal: Signal<Value>, options?: SignalOptions): Promise<Heard<Value> | undefined>;
  /**
   * Answers the last signal of that name that the handler has received, or the one of the wait
   * `as`. The sender's `ask` resolves to the answer; an `Error` makes it reject.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if there is no such signal, or it has an answer.
   */
  answer<Answer>(
    signal: Signal<unknown, Answer>,
    answer: NoInfer<Answer> | Error,
    options?: { readonly as?: string | undefined },
  ): void;
  /**
   * Opens a wait that only the holder of its `token` can complete, once, with
   * `app.callbacks.complete`. Pass the token on in a step, then await `result()`.
   */
  callback<Value = unknown>(
    name: string,
    options: CallbackOptions<Value> & WithTimeout,
  ): Promise<Callback<Heard<Value>>>;
  /** Opens a wait without a timeout, which only the holder of its `token` can complete. */
  callback<Value = unknown>(
    name: string,
    options?: CallbackOptions<Value> & NoTimeout,
  ): Promise<Callback<Heard<Value>, never>>;
  /** The same for options that may have a timeout. */
  callback<Value = unknown>(
    name: string,
    options?: CallbackOptions<Value>,
  ): Promise<Callback<Heard<Value>>>;
  /**
   * Marks code that a deploy has added. Returns false for a workflow that had passed this point
   * before, and true for all others; the same in every replay.
   */
  since(name: string): boolean;
}

/** A step is used in a way that cannot work. The message names the step and the remedy. */
export class StepMisusedError extends EtaskError implements FailureHints {
  readonly code = "STEP_MISUSED";
  readonly final = true;
}

/** An undo has failed for good, so what its step did is still in place. `cause` says why. */
export class UndoFailedError extends EtaskError implements FailureHints {
  readonly code = "UNDO_FAILED";
  readonly final = true;

  constructor(id: string, steps: string, cause: TaskFailure | undefined) {
    super(
      `Task ${id} could not undo ${steps}${cause ? ` (${cause.message})` : ""}. Fix the cause, ` +
        `then run the undo again: etask tasks retry ${id}`,
      { cause: cause && rebuildError(cause) },
    );
    withFacts(this, { undoOf: id });
  }
}

/** A step belongs to a branch that has lost its race. The error counts as handled. */
export class ScopeClosedError extends EtaskError implements FailureHints {
  readonly code = "SCOPE_CLOSED";
  readonly final = true;
}

/**
 * A step has failed and is not retried any more; `cause` is its error. It is thrown again whenever
 * the handler reaches the step, until the task is retried by hand.
 */
export class StepFailedError extends EtaskError implements FailureHints {
  readonly code = "STEP_FAILED";
  readonly final = true;
  /** The name of the step. */
  readonly step: string;
  /** The id of the step's task, if the step is a task. */
  readonly id: string | undefined;
  declare cause: CopiedCause["cause"];
  /** Set if the step's error has it. */
  declare noAlert?: boolean;

  constructor(step: string, failure: TaskFailure, id?: string, input?: string) {
    const { name, message } = failure;
    const prefix = input ? `input ${input}: ` : "";
    super(`The step ${step} failed: ${prefix}${name}${message && `: ${message}`}`, {
      cause: rebuildError(failure),
    });
    this.step = step;
    this.id = id;
    if (failure.noAlert) this.noAlert = true;
    withFacts(this, { step });
  }
}
