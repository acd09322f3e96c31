/**
 * Helpers for "deferring" a task: it stays `scheduled` until certain other tasks have ended, and
 * then the Beat or a worker starts it (`retry/deferral.ts`). Its state's `waitsFor` tells people
 * what it is waiting for.
 */
import { DEFERRED_CHECK_MS, deferredUntil } from "../../task/records/next-state.ts";
import type { Outcome } from "./attempt-outcome.ts";

/**
 * The state fields that defer a task at the time `at`. `dueAt` is the time for which the task
 * itself is scheduled, if any. Its total timeout keeps counting meanwhile.
 */
export function deferredFor(waitsFor: string, at: number, dueAt: number | undefined): Deferring {
  return { waitsFor, ...deferredUntil(dueAt, at + DEFERRED_CHECK_MS, true) };
}

type Deferring = ReturnType<typeof deferredUntil> & { readonly waitsFor: string };

/** The outcome of an attempt that finds, before its handler is called, that it has to wait. */
export function deferredOutcome(waitsFor: string): Outcome {
  return { kind: "released", defers: { waitsFor } };
}

/** The `waitsFor` of a task that replaces task `id`. */
export function untilStopped(id: string): string {
  return `task ${id}, which it replaces, to stop`;
}

/** The `waitsFor` of a new run that waits for the `onFailed` hook of its discarded step `id`. */
export function untilHookEnded(id: string): string {
  return `the onFailed hook of ${id}`;
}
