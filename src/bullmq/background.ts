/** What Worker and QueueEvents need to work in the background. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { systemClock } from "../base/time/clock.ts";
import { type Events, isEtaskError } from "../index.ts";

const RETRY_MS = 1_000;
/** The errors that end without a change to the program. */
const PASSING = ["STORE_UNAVAILABLE", "STORE_BUSY", "STORE_FULL", "STORE_NEARLY_FULL"];

/** Calls `listener` with each of etask's events of this name, until the result is called. */
export function onEvent<Name extends keyof Events>(
  name: Name,
  listener: (event: Events[Name]) => void,
): () => void {
  const untyped = listener as (event: unknown) => void;
  subscribe(name, untyped);
  return () => void unsubscribe(name, untyped);
}

/** Repeats `work` while the store is away or full, and reports each failure. Ends with `signal`. */
export async function persist(
  work: () => Promise<void>,
  signal: AbortSignal,
  report: (error: unknown) => void,
): Promise<void> {
  while (!signal.aborted) {
    try {
      return await work();
    } catch (error) {
      if (signal.aborted) return;
      if (!(isEtaskError(error) && PASSING.includes(error.code))) throw error;
      report(error);
      await systemClock.sleep(RETRY_MS, signal).catch(() => {});
    }
  }
}

/** Returns a function that requests `work`. Requests during a run cause one more run. */
export function coalesced(work: () => Promise<void>, report: (error: unknown) => void): () => void {
  let isRunning = false;
  let isRequested = false;
  return async () => {
    isRequested = true;
    if (isRunning) return;
    isRunning = true;
    while (isRequested) {
      isRequested = false;
      await work().catch(report);
    }
    isRunning = false;
  };
}
