import type { Arrived } from "../../base/async/arrived.ts";
import type { Duration } from "../../base/time/duration.ts";
import type { Revision } from "../../store/store.ts";
import type { LogOptions, LogPage } from "../attempts/log.ts";
import type { TaskFailure } from "../failure.ts";
import type { TaskView } from "../read/view.ts";
import type {
  CancelOptions,
  CancelReceipt,
  ManualRetryOptions,
  Reschedule,
  RetryPlan,
  RetryPlanOptions,
} from "./control.ts";
import type { SendSignalOptions, Signal } from "./signal.ts";
import type { StreamOptions, StreamReader, TaskStream } from "./stream.ts";

/** Limits of a wait; the first one reached ends the wait, never the task. */
export interface WaitOptions {
  /** Default: no limit. From 1 ms to 24 days. */
  readonly timeout?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Options of `ask`. */
export interface AskOptions extends WaitOptions, Omit<SendSignalOptions, "tx"> {}

/** How a task ended. */
export type Settlement<Out = unknown> =
  | { readonly state: "succeeded"; readonly result: Out }
  | { readonly state: "failed"; readonly error: TaskFailure }
  | { readonly state: "cancelled" }
  | { readonly state: "expired" };

/** A handle of an enqueued task, to wait for it, watch it and change it. */
export interface TaskHandle<Out = unknown, Progress = unknown> {
  readonly id: string;
  /** The revision at which the task was created or, if `created` is false, found. */
  readonly revision: Revision;
  /** False if a task with this id or claim existed already, so that none was created. */
  readonly created: boolean;
  /**
   * What the call did: `"created"` a task, `"joined"` an existing one, or `"replaced"` the input of
   * one, by `debounce`. `"requested"`: that is decided after the commit of its `tx`.
   */
  readonly enqueued: "created" | "joined" | "replaced" | "requested";

  /** Returns the id, which is stored in place of a handle in a result or an input. */
  toJSON(): string;
  /**
   * Waits for the task to succeed and returns what its handler returned.
   *
   * @throws TaskFailedError, TaskCancelledError, TaskExpiredError when it ended otherwise.
   * @throws WaitTimeoutError (`WAIT_TIMEOUT`) when the wait ends first; the task goes on.
   * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when the task was removed.
   */
  result(options?: WaitOptions): Promise<Out>;
  /** Waits for the task to end, in whatever state. Throws only if the wait itself fails. */
  settle(options?: WaitOptions): Promise<Settlement<Out>>;
  /** The task as it is now. @throws TaskNotFoundError (`TASK_NOT_FOUND`) when it was removed. */
  state(): Promise<TaskView<Progress>>;
  /** The task now and after each change, until it ends or `signal` aborts. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncIterable<TaskView<Progress>>;
  /** The newest 128 KiB of what its attempts logged, in order. */
  log(options?: LogOptions): Promise<LogPage>;
  /** The events of one of its streams, from the beginning or a cursor, until the task has ended. */
  stream<Value = unknown>(
    stream: TaskStream<Value> | string,
    options?: StreamOptions,
  ): StreamReader<Arrived<Value>>;

  /**
   * Cancels the task: at once if it waits. If it runs, its `ctx.signal` aborts, and after the grace
   * period the worker abandons the handler. The request is durable, and the store decides whether
   * it or the handler's end came first. The receipt says what happened, also if the task was
   * cancelled before or had ended.
   *
   * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when it was removed.
   */
  cancel(options?: CancelOptions): Promise<CancelReceipt>;
  /**
   * Sends the task a signal, which its handler receives with `ctx.waitFor`, now or later. Resolves
   * once the signal is durable. With `{ id }`, repeating it has no effect and is no error.
   *
   * @throws TaskEndedError (`TASK_ENDED`) when the task has ended.
   */
  signal<Value>(
    signal: Signal<Value>,
    ...value: undefined extends Value
      ? [value?: Value, options?: SendSignalOptions]
      : [value: Value, options?: SendSignalOptions]
  ): Promise<Revision>;
  /**
   * Sends a signal, and waits for what the handler passes to `ctx.answer`. With `{ id }`, repeating
   * it sends nothing, and returns the same answer.
   *
   * @throws SignalRefusedError (`SIGNAL_REFUSED`) when the answer is an error.
   * @throws TaskEndedError (`TASK_ENDED`) when the task ends without an answer.
   * @throws WaitTimeoutError (`WAIT_TIMEOUT`) when the wait ends first; the signal stays.
   */
  ask<Value, Answer>(
    signal: Signal<Value, Answer>,
    ...value: undefined extends Value
      ? [value?: Value, options?: AskOptions]
      : [value: Value, options?: AskOptions]
  ): Promise<Arrived<Answer>>;
  /**
   * Changes when the task becomes ready, whether it is scheduled or pending. Its `expiresAt` and
   * total timeout stay, and a time after them is refused. Returns the revision of the change.
   *
   * @throws TaskRunningError (`TASK_RUNNING`) or TaskEndedError (`TASK_ENDED`) when the task does
   *   not wait; nothing was changed.
   */
  reschedule(when: Reschedule): Promise<Revision>;
  /** Changes the priority of a waiting task, 0 to 9. @throws like {@link TaskHandle.reschedule}. */
  setPriority(priority: number): Promise<Revision>;
  /**
   * Replaces the input of a waiting task, checked by the task's schema if this app knows the task.
   *
   * @throws InvalidInputError, NotJsonError or PayloadTooLargeError before anything is written, and
   *   like {@link TaskHandle.reschedule}.
   */
  edit(input: unknown): Promise<Revision>;
  /**
   * Runs the task again after it has ended, in whatever state, as a new generation with the same id
   * and with fresh attempts and time limits. Resolves to a handle of that generation, which this
   * handle follows, too, with the `warnings` of its plan. With `dryRun`, only returns the plan.
   * A task that was cancelled before its start time keeps that, unless `at` or `in` is given.
   * In a workflow that has not ended, the steps that wait in a backoff are tried now.
   *
   * @throws TaskNotEndedError (`TASK_NOT_ENDED`) for any other open task; nothing was changed.
   * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) when another task has its `unique` key.
   * @throws RetryRefusedError (`RETRY_REFUSED`) when the plan has a warning or caution, unless
   *   `force` is set.
   */
  retry(options: RetryPlanOptions & { dryRun: true }): Promise<RetryPlan>;
  retry(
    options?: ManualRetryOptions & { dryRun?: false | undefined },
  ): Promise<TaskHandle<Out, Progress> & Pick<RetryPlan, "warnings">>;
  retry(
    options?: RetryPlanOptions,
  ): Promise<(TaskHandle<Out, Progress> & Pick<RetryPlan, "warnings">) | RetryPlan>;
}
