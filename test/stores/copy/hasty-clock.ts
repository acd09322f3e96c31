import { type Clock, systemClock } from "../../../src/base/time/clock.ts";

/** Real time, except that a sleep ends at once. It skips the copy's wait for producers. */
export function createHastyClock(): Clock {
  let skippedMs = 0;
  return {
    ...systemClock,
    monotonic: () => systemClock.monotonic() + skippedMs,
    // The pauses of the driver have a signal, and stay real.
    sleep: async (ms, signal) => {
      if (signal) await systemClock.sleep(ms, signal);
      else skippedMs += ms;
    },
  };
}
