/**
 * The messages between a worker and its runners: plain data, the same over the port of a thread and
 * the pipe of a process. User code has access to neither.
 *
 * A runner sends `ready` once. Then the worker sends one request at a time, `load` or `run`, and
 * gets one answer to each. `abort` refers to the current run and is ignored if it comes too late.
 * During a run the runner may send reports. It sends `crashed` when user code throws where nothing
 * can catch it; the worker then ends the runner. A runner that ends sends no answer.
 */

import type { MessagePort } from "node:worker_threads";
import type { LostGetters } from "../../base/events/lost-getters.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import type { RealCost } from "../../task/define/limit-options.ts";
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
  readonly inTest?: boolean;
}

/** The data of one attempt. */
export interface RunCall extends TaskLocation, KeySource {
  readonly resultBytesMax: BytesMax;
  readonly queue: string;
  readonly priority: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly tags: readonly string[];
  readonly attempt: number;
  readonly fence: number;
  readonly isKeyedStep: boolean;
}

/** Messages from the worker to a runner. */
export type ToRunner =
  | { readonly kind: "load"; readonly place: TaskLocation }
  | { readonly kind: "run"; readonly call: RunCall }
  | { readonly kind: "abort"; readonly reason: AbortReason }
  | ChunkReceipt;

/** A chunk of a stream. With `waits`, the handler waits for a receipt. */
export interface ChunkReport {
  readonly kind: "chunk";
  readonly name: string;
  readonly json: string;
  readonly waits: boolean;
}

/** The worker accepts more chunks, or has refused one. */
export interface ChunkReceipt {
  readonly kind: "receipt";
  readonly failure?: TaskFailure;
}

/** Reports of a handler while it runs. */
export type Report =
  | ChunkReport
  | ({ readonly kind: "cost" } & RealCost)
  | { readonly kind: "progress"; readonly percent: number; readonly detail?: unknown }
  | { readonly kind: "log"; readonly text: string };

/** The outcome of a request. */
export type RunOutcome =
  | { readonly kind: "loaded" }
  | { readonly kind: "returned"; readonly result: ReturnedValue }
  | { readonly kind: "refused-input"; readonly failure: TaskFailure }
  | { readonly kind: "threw"; readonly failure: TaskFailure; readonly hints: FailureHints };

/** An outcome with the memory that the runner uses afterwards. */
export type RunnerAnswer = RunOutcome & { readonly usedBytes: number };

/** The result of a handler: nothing, a value as JSON, or a directive. */
export type ReturnedValue =
  | { readonly kind: "nothing" }
  | { readonly kind: "json"; readonly json: string }
  | { readonly kind: "again"; readonly input: unknown }
  | { readonly kind: "snooze"; readonly delayMs: number; readonly reason: string | undefined }
  | {
      readonly kind: "retry-at";
      readonly when: { readonly delayMs: number } | { readonly at: number };
      readonly reason: string | undefined;
    };

/** Messages from a runner to the worker. */
export type FromRunner =
  | { readonly kind: "ready" }
  | { readonly kind: "crashed"; readonly failure: TaskFailure }
  | { readonly kind: "getters-lost"; readonly warning: LostGetters }
  | { readonly kind: "tsconfig-conflict"; readonly warning: { readonly message: string } }
  | Report
  | RunnerAnswer;
