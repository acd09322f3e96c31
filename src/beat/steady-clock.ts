import { type Clock, realAs, uptimeMs } from "../base/time/clock.ts";

/**
 * Smaller leaps are tolerated: acting up to a minute early does little harm, and clock corrections
 * of that size are common.
 */
export const LEAP_MS = 60_000;

/**
 * Wraps the clock of a leading Beat, so that a wall clock which leaps ahead does not make
 * everything due at once.
 *
 * `now()` normally returns the wall clock's time. If that has advanced by over {@link LEAP_MS} more
 * than the monotonic clock, `now()` continues from the time before the leap, and calls `leapt` with
 * the size of the leap. Time in which the host was suspended is not a leap. If the wall clock is
 * set back, `now()` follows it.
 */
export function steadyClock(clock: Clock, leapt: (ms: number) => void): Clock {
  // Both clocks at the last reading that showed no leap.
  let trustedWall = clock.now();
  let monotonic = clock.monotonic();
  // Uptime includes suspensions and the monotonic clock does not, so their difference grows by
  // each.
  let sleptMs = uptimeMs(clock) - monotonic;
  const now = () => {
    const at = clock.now();
    const monotonicNow = clock.monotonic();
    let aheadMs = at - trustedWall - (monotonicNow - monotonic);
    if (aheadMs > LEAP_MS) {
      const slept = uptimeMs(clock) - monotonicNow;
      aheadMs -= slept - sleptMs;
      if (aheadMs > LEAP_MS) {
        leapt(Math.round(aheadMs));
        return Math.floor(at - aheadMs);
      }
      sleptMs = slept;
    }
    trustedWall = at;
    monotonic = monotonicNow;
    return at;
  };
  // `realAs` marks the wrapper as a real clock, not a simulated one, if `clock` is real.
  return realAs(clock, {
    now,
    monotonic: () => clock.monotonic(),
    sleep: (ms, signal) => clock.sleep(ms, signal),
    after: (ms, action) => clock.after(ms, action),
    nextTurn: (action) => clock.nextTurn(action),
  });
}
