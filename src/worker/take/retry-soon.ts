import type { Clock } from "../../base/time/clock.ts";

const RETRY_MS = 500;

/** Handles failed reads: calls `retry` a moment later, once for all that fail meanwhile. */
export function retrySoon(clock: Clock, retry: () => void): () => void {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    clock.after(RETRY_MS, () => {
      isDue = false;
      retry();
    });
  };
}
