/**
 * The messages between a worker and its *runners*, the threads and processes that run isolated
 * tasks. They are plain data, and the same over the port of a thread and the pipe of a process.
 * User code has access to neither.
 *
 * A runner sends `ready` once. Then the worker sends one request at a time, `load` or `run`, and
 * gets one {@link RunnerAnswer} to each. During a run, the runner may send reports such as
 * progress, and the worker may send `abort`, which is ignored if the run has ended.
 *
 * The runner sends `crashed` when user code throws where nothing can catch it, and the worker then
 * kills it. A runner that dies sends no answer.
 */

import type { MessagePort } from "node:worker_threads";
import type { LostGetters } from "../../base/events/lost-getters.ts";
import type { Mistake } from "../../base/events/mistakes.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import type { RealCost } from "../../task/define/limit-options.ts";
import type { Snooze } from "../../task/define/outcome.ts";
import type { AbortReason, FailureHints, TaskFailure } from "../../task/failure.ts";
import type { KeySource } from "../../task/steps/idempotency-key.ts";

/** What a thread sends on `parentPort` at its start: the port for all other messages. */
export interface ThreadGreeting {
  readonly etaskPort: MessagePort;
}

/** The name of a task, and the modules that may export it, in the order of the search. */
export interface TaskLocation {
  readonly name: string;
  /** As URLs. */
  readonly modules: readonly string[];
  /** The URL of the worker's store; `undefined` if that is in memory. */
  readonly store?: string | undefined;
  /** Whether the worker belongs to a test app. */
  readonly inTest?: boolean;
  /** If the task came from `app.addTasks`: the signature of that app. */
  readonly addedTo?: string | undefined;
}

/**
 * The data from which a runner builds the handler's input and context. `KeySource` has the input,
 * and the other fields from which the idempotency key is derived.
 */
export interface RunCall extends TaskLocation, KeySource {
  /** 1: the input is a list of items. */
  readonly collected?: number | undefined;
  readonly resultBytesMax: BytesMax;
  /** Whether a workflow has started the task. */
  readonly isStep: boolean;
  readonly queue: string;
  readonly priority: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly tags: readonly string[];
  readonly schedule: string | undefined;
  /** `ctx.tick`, in milliseconds since the epoch. */
  readonly tickMs: number | undefined;
  readonly attempt: number;
  /** `ctx.fence`: the revision at which the worker took the task. */
  readonly fence: number;
  /** Whether the task's HTTP request carries its idempotency key, not its id. */
  readonly isKeyed: boolean;
}

/** Messages from the worker to a runner. */
export type ToRunner =
  | { readonly kind: "load"; readonly place: TaskLocation }
  | { readonly kind: "run"; readonly call: RunCall }
  | { readonly kind: "abort"; readonly reason: AbortReason }
  | ChunkReceipt;

/** A value that the handler has written to a stream. With `waits`, it waits for a receipt. */
export interface ChunkReport {
  readonly kind: "chunk";
  readonly name: string;
  readonly json: string;
  readonly waits: boolean;
}

/** Tells the handler that it may write more chunks or, with `failure`, that one was refused. */
export interface ChunkReceipt {
  readonly kind: "receipt";
  readonly failure?: TaskFailure;
}

/** The handler's calls of `ctx.stream`, `ctx.setCost`, `ctx.progress` and `ctx.log`. */
export type Report =
  | ChunkReport
  | ({ readonly kind: "cost" } & RealCost)
  | { readonly kind: "progress"; readonly percent: number; readonly detail?: unknown }
  | { readonly kind: "log"; readonly text: string };

/**
 * How a request has ended. `refused-input`: the task's schema has rejected the input. `hints` tell
 * the retry policy about the error, such as that it is final.
 */
export type RunOutcome =
  | { readonly kind: "loaded" }
  | { readonly kind: "returned"; readonly result: ReturnedValue }
  | { readonly kind: "refused-input"; readonly failure: TaskFailure }
  | { readonly kind: "threw"; readonly failure: TaskFailure; readonly hints: FailureHints };

/** An outcome with the memory that the runner uses afterwards. */
export type RunnerAnswer = RunOutcome & { readonly usedBytes: number };

/** What a handler returned: its `CopiedResult` as JSON, `again()`, `snooze()` or `retryAt()`. */
export type ReturnedValue =
  | { readonly kind: "json"; readonly json: string }
  | { readonly kind: "again"; readonly input: unknown }
  | ({ readonly kind: "snooze" } & Pick<Snooze, "delayMs" | "reason" | "keepsPlace">)
  | {
      readonly kind: "retry-at";
      readonly when: { readonly delayMs: number } | { readonly at: number };
      readonly reason: string | undefined;
    };

/** Messages from a runner to the worker. A runner has no logger, so it sends its warnings, too. */
export type FromRunner =
  | { readonly kind: "ready" }
  | { readonly kind: "crashed"; readonly failure: TaskFailure }
  | { readonly kind: "getters-lost"; readonly warning: LostGetters }
  | { readonly kind: "mistake"; readonly mistake: Mistake }
  | { readonly kind: "tsconfig-conflict"; readonly warning: { readonly message: string } }
  | Report
  | RunnerAnswer;
