import type { Clock } from "../../src/base/time/clock.ts";
import type { Life, Scheduler } from "./scheduler.ts";

/** The true wall time at the beginning of every world; a minute ends soon after. */
export const EPOCH_MS: number = Date.UTC(2030, 0, 1, 0, 0, 48);

/** Timers fire up to this much late, like real ones. */
const LATE_MS_MAX = 1;

/** The clock of one life: its wall time may be wrong, and its timers end with the life. */
export function lifeClock(scheduler: Scheduler, life: Life, chance: { next(): number }): Clock {
  const after = (ms: number, action: () => void) =>
    scheduler.after(Math.max(0, ms) + chance.next() * LATE_MS_MAX, action, { life });
  return {
    now: () => Math.floor(EPOCH_MS + scheduler.now + life.skewMs),
    monotonic: () => scheduler.now,
    sleep: (ms, signal) =>
      new Promise((resolve, reject) => {
        if (signal?.aborted === true) return reject(signal.reason);
        const onAbort = () => {
          cancel();
          reject(signal?.reason);
        };
        const cancel = after(ms, () => {
          signal?.removeEventListener("abort", onAbort);
          resolve();
        });
        signal?.addEventListener("abort", onAbort, { once: true });
      }),
    after,
    nextTurn: (action) => {
      scheduler.after(0, action, { life });
    },
  };
}
