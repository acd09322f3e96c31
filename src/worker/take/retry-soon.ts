import type { Clock } from "../../base/time/clock.ts";

const RETRY_MS = 500;

/**
 * Returns a function to call when a read has failed. It calls `retry` half a second later. Further
 * failures in that time share this one retry.
 */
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
