/** Defers a task: it stays scheduled until other tasks have ended; see `retry/deferral.ts`. */
import { DEFERRED_CHECK_MS, deferredUntil } from "../../task/records/next-state.ts";
import type { Outcome } from "./attempt-outcome.ts";

/** The fields that defer a task at `at`, whose own due time is `dueAt`. */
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

/** The `waitsFor` of a run that has forgotten the failed task `id`. */
export function untilHookEnded(id: string): string {
  return `the onFailed hook of ${id}`;
}
