/** The type of `ctx`, the second argument of every handler. */
import type { Revision, Store } from "../../store/store.ts";
import type { TaskSteps } from "./steps.ts";
import type { StreamWriter, TaskStream } from "./stream.ts";

export type * from "./agent-calls.ts";

/** The `App` of a handler. This layer cannot import it, so `app/app.ts` augments the interface. */
// biome-ignore lint/suspicious/noEmptyInterface: only an interface can be augmented
export interface HandlerApp {}

/** The context of one attempt, which its handler gets. */
export interface TaskContext<Progress = unknown> extends TaskSteps {
  readonly id: string;
  /**
   * A UUID to pass to other services, so that they do this work once. It stays through attempts and
   * plain retries. It is new after another input, in a new round, and for a later task with the
   * same id. Each input of a chunk has its own. Inside `ctx.step`, use the step's `id` instead.
   */
  readonly idempotencyKey: string;
  readonly name: string;
  readonly queue: string;
  readonly priority: number;
  readonly headers: Readonly<Record<string, string>>;
  /** Its tags, including those of its workflow. A `delay` in the handler inherits none of them. */
  readonly tags: readonly string[];
  /** The name of the schedule that created the task; otherwise `undefined`. */
  readonly schedule?: string | undefined;
  /**
   * For a run of a schedule, the time for which it was scheduled, without jitter; after
   * `schedules.trigger`, the time of that call. It is the same in a retry, a replay and a late run.
   * Any other task has `undefined`, also a delayed task, and the run's children and `onFailed`.
   */
  readonly tick?: Date | undefined;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /**
   * A fencing token: the revision at which this attempt took the task. It grows with each attempt,
   * so an external system that remembers the highest one can refuse a stale attempt.
   */
  readonly fence: Revision;
  /**
   * Aborts when the attempt must stop; `signal.reason` is an `AttemptAbortedError` that says why.
   */
  readonly signal: AbortSignal;
  /**
   * Sets the progress in percent, clamped to 0 to 100 and rounded to 4 decimals, with an optional
   * detail, JSON of at most 16 KiB. Written at most every 250 ms; the last value is always stored,
   * at the latest with the outcome. Returns at once and never fails because of the store. NaN, as
   * from `0 / 0`, keeps the percentage as it is.
   *
   * @throws InvalidOptionsError, NotJsonError or PayloadTooLargeError for a bad percentage or
   *   detail.
   */
  progress(percent: number, detail?: Progress): void;
  /** Sets only the detail, such as the status of a workflow. It must be an object or text. */
  progress(detail: Progress & (object | string)): void;
  /** Adds to the progress; otherwise like {@link TaskContext.progress}. */
  advance(delta: number, detail?: Progress): void;
  /**
   * Appends one or more lines to the task's log, of which the newest 128 KiB are kept. A line of
   * more than 4,096 characters is cut. Written at most twice a second, the rest with the outcome.
   * Returns at once and never fails because of the store.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for anything but text.
   */
  log(text: string): void;
  /**
   * The writer of one of the task's streams, for live output such as the text of a model. If the
   * step or attempt is repeated, readers are told to drop what it has written.
   */
  stream<Value = unknown>(stream: TaskStream<Value> | string): StreamWriter<Value>;
  /**
   * Sets the real cost of this attempt, or of this run of a workflow, for all its budgets or for
   * the one named `limit`. Less than before frees the difference, and more delays later starts.
   * Does nothing without a budget, or for NaN. Returns at once and never fails because of the
   * store.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `cost` is a number from 0.
   */
  setCost(cost: number, options?: { readonly limit?: string | undefined }): void;
  /** The app whose worker runs the task. */
  readonly app: HandlerApp;
  /** The app's store, for data that the task keeps there. */
  readonly store: Store;
}
