import type { Revision, Store } from "../../store/store.ts";
import type { TaskSteps } from "./steps.ts";
import type { StreamWriter, TaskStream } from "./stream.ts";

/** Additional fields of the context, for tasks that run on an agent. */
export interface AttemptFacts {
  /** Identifies this run of the task. It changes with a manual retry, `again()` or a reused id. */
  readonly edition: string;
  /** Number of attempts that ended with an outcome; snoozes count, lost workers do not. */
  readonly outcomes: number;
  /** Whether the task is idle, as its option `when` says. */
  readonly idle: boolean;
  /** Whether an idle task can be stopped while it runs, to start again later. */
  readonly preemptible: boolean;
  readonly calls: AgentCalls;
}

/** An additional field of the context, for HTTP tasks. */
export interface MayBeKeyed {
  /** Whether it is a step that sends its idempotency key; see `keyed` of its parent. */
  readonly isKeyedStep?: boolean;
}

/** The status of an attempt's call to an agent that records its calls (`acceptances.ts`). */
export type CallStatus =
  /** The call was sent. `seen` is the revision of its record before sending, or 0 if none. */
  | { readonly is: "offered"; readonly seen: Revision }
  /**
   * - `open`: the method may be running.
   * - `stored`: the outcome is in the call's record.
   * - `returned`: the handler has received the result or error.
   * - `stopped`: the call was interrupted, and may start again.
   * - `lost`: the agent is gone.
   * - `down`: the call shut the agent down, and the agent did not come back in time.
   */
  | { readonly is: "open" | "stored" | "returned" | "stopped" | "lost" | "down" };

/** The interface between an attempt and the calls that it makes to agents. */
export interface AgentCalls {
  /** The agent accepts a call only if the task still has this worker and state revision. */
  readonly worker: string;
  readonly revision: Revision;
  /** The task's sort key among the tasks waiting for its agent. */
  readonly order: string;
  /** How often an agent has begun a method for the task. */
  readonly begun: number;
  /** How many times the task was offered without any agent accepting it. */
  readonly refused: number;
  /** Whether an earlier attempt may have begun a method. */
  readonly isRepeat: boolean;
  /** The agents at which this attempt has calls. */
  readonly agents: readonly string[];
  /** The agent that keeps a slot for this task, which chooses by labels. */
  readonly reserved: string | undefined;
  readonly whileDrained: true | undefined;
  /** @throws OutcomeUnknownError (`OUTCOME_UNKNOWN`) if the task has `atMostOnce`. */
  requireRepeatable(why: string, options?: ErrorOptions): void;
  /** The task has `atMostOnce`, and only an agent's record could show that it has already begun. */
  readonly mustBeFirst: boolean;
  /** The worker has a codec, so an agent that stores results may need one too. */
  readonly hasCodec: boolean;
  /** Pauses the task, because its agent cannot decode it. */
  waitForKey(error: Error): never;
  /** Decodes the stored end of a call, or pauses the task. */
  decodeEnd<End extends object>(agent: string, end: End): Promise<End>;
  /** The time by which the task must begin, if it has one and has not begun. */
  readonly expiresAt: number | undefined;
  /** Whether an agent may have a record of the task. */
  mayBeAt(agent: string): boolean;
  note(agent: string, status: CallStatus): void;
  /** Cancels the task if it was meant for a forgotten node of this name. Returns whether it did. */
  cancelIfForgotten(agent: string): Promise<boolean>;
  /** The revision of `forgotten/{name}` as that check last read it, if it had to. */
  readonly forgottenSeen: Revision | undefined;
  /** Counts a call with this digest. Returns how often the attempt has made it before. */
  count(digest: string): Promise<number>;
  /** Call this before a call that its agent will not record. */
  beginUnrecorded(): Promise<void>;
  /** An agent has begun a method for the task, for the `begun`th time. */
  accepted(agent: string, begun: number): void;
  /** The method that was accepted last has done nothing, so `atMostOnce` may allow a retry. */
  notStarted(): void;
  /** The call that was accepted last was refused after all. False if other work has begun. */
  withdrawn(): boolean;
  /** Reads how many lines of earlier calls the task's log has. */
  recallLog(): Promise<void>;
  /** How many lines the log has of one run of a method. */
  linesOf(call: string): number;
  /** Calls `log`, whose lines are new even in a replay, and stores that number with them. */
  relay(call: string, lines: number, log: () => void): void;
  /** Releases the handler's slot and pauses its timeout. The returned function restores both. */
  rest(): () => Promise<void>;
  /** Only pauses the timeout. The returned function starts it anew. */
  pauseTimeout(): () => void;
  /** The worker's store that outlasts a lost lease. Writes must use the store of the context. */
  readonly lastingStore: Store;
}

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
  setCost(cost: number, options?: { readonly limit?: string }): void;
  /** The app whose worker runs the task. */
  readonly app: HandlerApp;
  /** The app's store, for data that the task keeps there. */
  readonly store: Store;
}
