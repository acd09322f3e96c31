/** Defers a task whose run exists already; `retry/deferral.ts` starts it. */
import type { Store } from "../../store/store.ts";
import { readLeader } from "../../task/read/live-agents.ts";
import { DEFERRED_CHECK_MS, deferredUntil } from "../../task/records/next-state.ts";
import type { Outcome } from "./attempt-outcome.ts";

/**
 * compat(live, 0.5): that Beat knows no wait for replaced tasks or for the hooks of forgotten
 * steps, and starts the run at once. The pause keeps a worker from taking it again and again.
 */
const PAUSE_MS = 1_000;

/** The fields that defer a task at `at`, whose own due time is `dueAt`. */
export function deferredFor(waitsFor: string, at: number, dueAt: number | undefined): Deferring {
  return { waitsFor, ...deferredUntil(dueAt, at + DEFERRED_CHECK_MS, true) };
}

type Deferring = ReturnType<typeof deferredUntil> & { readonly waitsFor: string };

/** The outcome of an attempt that finds, before its handler is called, that it has to wait. */
export async function deferredOutcome(store: Store, waitsFor: string): Promise<Outcome> {
  // Only a Beat ends a pause.
  const pauseMs = (await readLeader(store)) ? PAUSE_MS : 0;
  return { kind: "released", defers: { waitsFor, pauseMs } };
}

/** The `waitsFor` of a task that replaces task `id`. */
export function untilStopped(id: string): string {
  return `task ${id}, which it replaces, to stop`;
}

/** The `waitsFor` of a run that has forgotten the failed task `id`. */
export function untilHookEnded(id: string): string {
  return `the onFailed hook of ${id}`;
}
