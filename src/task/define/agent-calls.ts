/**
 * The internal fields that a worker adds to `ctx` for `rpcTask` and `httpTask`.
 *
 * The handler of an `rpcTask` calls a method on an agent. The worker *offers* the call, and the
 * agent *accepts* it by writing the call's record to the store before the method begins
 * (`nodes/acceptances.ts`). The method may outlive the attempt, and the record lets a later attempt
 * find it or its result.
 */
import type { Revision, Store } from "../../store/store.ts";

/** Additional fields of the context, for tasks that run on an agent. */
export interface RpcContextFields {
  /** Identifies this run. It changes with a manual retry, `again()`, or reuse of the task's id. */
  readonly edition: string;
  /** Number of attempts that ended with an outcome; snoozes count, lost workers do not. */
  readonly outcomes: number;
  /** Whether the task is idle, as its option `when` says. */
  readonly idle: boolean;
  /** Whether an idle task can be stopped while it runs, to start again later. */
  readonly preemptible: boolean;
  readonly calls: AgentCalls;
}

/** Additional fields of the context, for HTTP tasks. */
export interface HttpContextFields {
  /**
   * Whether the task's HTTP request carries its idempotency key, not its id. That holds for a
   * workflow's step, and for a task that got another input after it had begun.
   */
  readonly isKeyed?: boolean;
  /** When the task was enqueued, in milliseconds since the epoch. No retry changes it. */
  readonly taskCreatedAt?: number | undefined;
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
  // What an offer tells the agent.
  /** The id of the worker. An agent accepts a call only while this worker is alive. */
  readonly worker: string;
  /** The revision of the task's state record. An agent accepts a call only if that is unchanged. */
  readonly revision: Revision;
  /** The task's sort key among the tasks waiting for its agent. */
  readonly order: string;
  /** Set if the task has the option `whileDrained`, and so may run on a drained node. */
  readonly whileDrained: true | undefined;
  /** The time by which the task must begin, if it has one and has not begun. */
  readonly expiresAt: number | undefined;
  /** For a task that chooses its agent by labels: the agent that has reserved a slot for it. */
  readonly reserved: string | undefined;

  // The calls so far.
  /** How often an agent has begun a method for the task. */
  readonly begun: number;
  /** How many times the task was offered without any agent accepting it. */
  readonly refused: number;
  /** Whether an earlier attempt may have begun a method. */
  readonly isRepeat: boolean;
  /** The agents at which this attempt has calls. */
  readonly agents: readonly string[];
  /** Whether this agent may have a record of a call, from this or an earlier attempt. */
  mayBeAt(agent: string): boolean;
  /** Remembers the latest status of the attempt's call to this agent. */
  note(agent: string, status: CallStatus): void;
  /** Counts a call by the digest of its method and input. Returns how often it was made before. */
  countCall(digest: string): Promise<number>;
  /** Reports that an agent has accepted a call. `begun` counts the task's begun methods so far. */
  noteAccepted(agent: string, begun: number): void;
  /**
   * Reports that the agent has refused the last accepted call after all, so the task has not begun.
   * Returns false, and changes nothing, if other work of the task may have begun.
   */
  withdrawAcceptance(): boolean;

  // For tasks with `atMostOnce`.
  /** The task has `atMostOnce`, and only an agent's record could show that it has already begun. */
  readonly needsRecordCheck: boolean;
  /**
   * Call this before repeating work that may have begun. `why` describes the interruption.
   *
   * @throws OutcomeUnknownError (`OUTCOME_UNKNOWN`) if the task has `atMostOnce`.
   */
  requireRepeatable(why: string, options?: ErrorOptions): void;
  /** Call this before a call that its agent will not record. It stores that the task has begun. */
  beginUnrecorded(): Promise<void>;
  /** Reports that the last accepted method has done nothing, so that a retry may be allowed. */
  noteNotStarted(): void;

  // Encrypted data.
  /** The worker has a codec, so an agent that stores results may need one too. */
  readonly hasCodec: boolean;
  /** Pauses the task because its agent lacks the encryption key to decode it. Always throws. */
  waitForKey(error: Error): never;
  /** Decodes the result or error in a call's record. Pauses the task if that fails. */
  decodeEnd<End extends object>(agent: string, end: End): Promise<End>;

  // Nodes that an operator has removed with `etask agents forget`.
  /**
   * Cancels the task if it was meant for such a node of this name, and returns whether it did. If
   * the spec names the node, that command cancels the task itself.
   */
  cancelIfForgotten(agent: string): Promise<boolean>;
  /** The revision of the key `forgotten/{name}`, if the last `cancelIfForgotten` has read it. */
  readonly forgottenSeen: Revision | undefined;

  // The method's log, which is copied into the task's. If a worker dies after copying 40 lines, the
  // next attempt calls `readRelayedCounts`, gets 40 from `relayedLinesOf`, and passes only later
  // lines to `relay`.
  readRelayedCounts(): Promise<void>;
  /** How many lines the task's log has of the run of a method that `call` names. */
  relayedLinesOf(call: string): number;
  /** Calls `log` to write the lines, even in a replay, and stores their new total, `lines`. */
  relay(call: string, lines: number, log: () => void): void;

  // Long waits, as for a reboot of the node.
  /** Frees the handler's slot and pauses its timeout. The returned function restores both. */
  freeSlot(): () => Promise<void>;
  /** Only pauses the timeout. The returned function starts it anew. */
  pauseTimeout(): () => void;
  /** A store that stays usable after the worker has lost its lease. Writes must use `ctx.store`. */
  readonly lastingStore: Store;
}
