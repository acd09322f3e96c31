import type { Revision, Store } from "../../store/store.ts";
import type { TaskSteps } from "./steps.ts";

/** Additional members of a worker's context, for tasks that an agent runs. */
export interface AttemptFacts {
  /** Changes when a task with this id is created again, by a retry or after its removal. */
  readonly edition: string;
  /** Number of attempts that ended with an outcome; snoozes count, lost workers do not. */
  readonly outcomes: number;
  /** Whether the task is idle, as its option `when` says. */
  readonly idle: boolean;
  /** Whether an idle task can be stopped while it runs, to start again later. */
  readonly preemptible: boolean;
  readonly calls: AgentCalls;
}

/** What an attempt knows of its call at an agent that records calls (`acceptances.ts`). */
export type CallStatus =
  /** It was sent; `seen` is the revision of the record before, or 0. */
  | { readonly is: "offered"; readonly seen: Revision }
  /**
   * `open`: the method may be running. `stored`: the record has its end. `returned`: the handler
   * has its result or failure. `stopped`: it was cut off, and may begin again. `lost`: its agent is
   * gone.
   */
  | { readonly is: "open" | "stored" | "returned" | "stopped" | "lost" };

/** What the calls of agents need from their attempt, and tell it. */
export interface AgentCalls {
  /** The attempt's worker and the revision of the task's state, which guard an acceptance. */
  readonly worker: string;
  readonly revision: Revision;
  /** The task's place in the line of its agent. */
  readonly order: string;
  /** How often an agent has begun a method for the task. */
  readonly begun: number;
  /** How often no agent has accepted it. */
  readonly refused: number;
  /** @throws OutcomeUnknownError (`OUTCOME_UNKNOWN`) if the task has `atMostOnce`. */
  requireRepeatable(why: string): void;
  /** The time by which the task must begin, if it has one and has not begun. */
  readonly expiresAt: number | undefined;
  /** Whether an agent may have a record of the task. */
  mayBeAt(agent: string): boolean;
  note(agent: string, status: CallStatus): void;
  /** Call this before a call that its agent will not record. */
  beginUnrecorded(): Promise<void>;
  /** An agent has begun a method for the task, for the `begun`th time. */
  accepted(agent: string, begun: number): void;
  /** The handler gives up its slot and its time limit until the returned function has resolved. */
  rest(): () => Promise<void>;
}

/** The `App` of a handler. `app/app.ts` adds its members, because this floor cannot import them. */
// biome-ignore lint/suspicious/noEmptyInterface: only an interface can be augmented
export interface HandlerApp {}

/** The context of one attempt, which its handler gets. */
export interface TaskContext<Progress = unknown> extends TaskSteps {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly priority: number;
  readonly headers: Readonly<Record<string, string>>;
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
   * at the latest with the outcome. Returns at once and never fails because of the store.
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
  /** The app whose worker runs the task. */
  readonly app: HandlerApp;
  /** The app's store, for data that the task keeps there. */
  readonly store: Store;
}
