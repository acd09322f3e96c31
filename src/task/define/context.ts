/**
 * The types of `ctx`, the second argument of every handler. {@link TaskContext} at the end of this
 * file is the public interface.
 *
 * The types before it describe further fields that the worker puts on the same object for etask's
 * own kinds of tasks. Most serve `rpcTask`, whose handler calls a method on an agent. The worker
 * *offers* the call, and the agent *accepts* it by writing the *call's record* to the store before
 * the method begins (`nodes/acceptances.ts`). The method may outlive the attempt, and the record
 * lets a later attempt find it or its result.
 */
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
  /** Whether the task is a step whose HTTP request carries its idempotency key, not its id. */
  readonly isKeyedStep?: boolean;
}

/** What an attempt knows about its call to an agent that records its calls. */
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

/**
 * The worker's bookkeeping of the calls that one attempt makes to agents. The handler of an
 * `rpcTask` reads from it what to send, and reports each call's progress to it, so that the worker
 * can commit an outcome that agrees with the calls' records.
 */
export interface AgentCalls {
  /** The id of the worker. An agent accepts a call only while this worker is alive. */
  readonly worker: string;
  /** The revision of the task's state record. An agent accepts a call only if that is unchanged. */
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
  /** For a task that chooses its agent by labels: the agent that has reserved a slot for it. */
  readonly reserved: string | undefined;
  /** Set if the task has the option `whileDrained`, and so may run on a drained node. */
  readonly whileDrained: true | undefined;
  /**
   * Call this before repeating work that may have begun. `why` describes the interruption.
   *
   * @throws OutcomeUnknownError (`OUTCOME_UNKNOWN`) if the task has `atMostOnce`.
   */
  requireRepeatable(why: string, options?: ErrorOptions): void;
  /** The task has `atMostOnce`, and only an agent's record could show that it has already begun. */
  readonly mustBeFirst: boolean;
  /** The worker has a codec, so an agent that stores results may need one too. */
  readonly hasCodec: boolean;
  /** Pauses the task because its agent lacks the encryption key to decode it. Always throws. */
  waitForKey(error: Error): never;
  /** Decodes the result or error in a call's record. Pauses the task if that fails. */
  decodeEnd<End extends object>(agent: string, end: End): Promise<End>;
  /** The time by which the task must begin, if it has one and has not begun. */
  readonly expiresAt: number | undefined;
  /**
   * Whether this agent may have a record of a call of the task, from this or an earlier attempt.
   */
  mayBeAt(agent: string): boolean;
  /** Remembers the latest status of the attempt's call to this agent. */
  note(agent: string, status: CallStatus): void;
  /**
   * Cancels the task if it was meant for a node of this name that an operator has since removed
   * with `etask agents forget`. Returns whether it did. If the spec names the node, that command
   * cancels the task itself.
   */
  cancelIfForgotten(agent: string): Promise<boolean>;
  /** The revision of the key `forgotten/{name}`, if the last `cancelIfForgotten` has read it. */
  readonly forgottenSeen: Revision | undefined;
  /**
   * Counts a call, given the digest of its method and input. Returns how often the attempt has made
   * the same call before.
   */
  count(digest: string): Promise<number>;
  /**
   * Call this before a call that its agent will not record. If the task has `atMostOnce`, it stores
   * that the task has begun.
   */
  beginUnrecorded(): Promise<void>;
  /** Reports that an agent has accepted a call. `begun` counts the task's begun methods so far. */
  accepted(agent: string, begun: number): void;
  /** Reports that the last accepted method has done nothing, so `atMostOnce` may allow a retry. */
  notStarted(): void;
  /**
   * Reports that the agent has refused the last accepted call after all, so the task has not begun.
   * Returns false, and changes nothing, if other work of the task may have begun.
   */
  withdrawn(): boolean;
  /** Reads from the task's log how many lines of earlier calls it has, for `linesOf`. */
  recallLog(): Promise<void>;
  /** How many lines of one run of a method the task's log already has. `call` names that run. */
  linesOf(call: string): number;
  /**
   * Copies an agent's log lines into the task's log: calls `log`, which writes them, and stores
   * `lines` as the new value of `linesOf(call)`. The lines are written even during a replay.
   */
  relay(call: string, lines: number, log: () => void): void;
  /**
   * Frees the handler's slot and pauses its timeout, as during a reboot of the node. The returned
   * function restores both.
   */
  rest(): () => Promise<void>;
  /** Only pauses the timeout. The returned function starts it anew. */
  pauseTimeout(): () => void;
  /** A store that stays usable after the worker has lost its lease. Writes must use `ctx.store`. */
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
