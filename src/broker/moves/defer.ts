/** Defers a task whose run exists already; `retry/deferral.ts` starts it. */
import type { Store } from "../../store/store.ts";
import { LEADER_KEY } from "../../task/keys/keyspace.ts";
import type { StateRecord } from "../../task/records/records.ts";
import type { Outcome } from "./attempt-outcome.ts";
import { waitingState } from "./next-state.ts";

/**
 * compat(live, 0.5): that Beat knows no wait for replaced tasks or for the hooks of forgotten
 * steps, and starts the run at once. The pause keeps a worker from taking it again and again.
 */
const PAUSE_MS = 1_000;

/** The deferred state of a waiting task. Its total timeout keeps counting. */
export function deferredFrom(
  waiting: StateRecord,
  waitsFor: string,
  dueAt: number | undefined,
): StateRecord {
  const deferred = { loop: 1 };
  return waitingState({ ...waiting, state: "scheduled", waitsFor, deferred }, dueAt, waiting.at);
}

/** The outcome of an attempt that finds, before its handler is called, that it has to wait. */
export async function deferredOutcome(store: Store, waitsFor: string): Promise<Outcome> {
  // Only a Beat ends a pause.
  const pauseMs = (await beatLeads(store)) ? PAUSE_MS : 0;
  return { kind: "released", defers: { waitsFor, pauseMs } };
}

/** Whether a Beat leads. */
export async function beatLeads(store: Store): Promise<boolean> {
  return (await store.get(LEADER_KEY)) !== undefined;
}

/** The `waitsFor` of a task that replaces task `id`. */
export function untilStopped(id: string): string {
  return `task ${id}, which it replaces, to stop`;
}

/** The `waitsFor` of a run that has forgotten the failed task `id`. */
export function untilHookEnded(id: string): string {
  return `the onFailed hook of ${id}`;
}
