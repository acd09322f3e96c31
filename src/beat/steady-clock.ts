import { type Clock, realAs, uptimeMs } from "../base/time/clock.ts";

/**
 * Smaller leaps are tolerated: acting up to a minute early does little harm, and clock corrections
 * of that size are common.
 */
export const LEAP_MS = 60_000;

/**
 * A clock that does not follow when its wall clock leaps ahead by more than {@link LEAP_MS}: it
 * continues from the time before, and reports the size of the leap. Time in which the host was
 * suspended is not a leap. If the wall clock is set back, this one follows.
 */
export function steadyClock(clock: Clock, leapt: (ms: number) => void): Clock {
  let wall = clock.now();
  let monotonic = clock.monotonic();
  let sleptMs = uptimeMs(clock) - monotonic;
  const now = () => {
    const at = clock.now();
    const monotonicNow = clock.monotonic();
    let aheadMs = at - wall - (monotonicNow - monotonic);
    if (aheadMs > LEAP_MS) {
      const slept = uptimeMs(clock) - monotonicNow;
      aheadMs -= slept - sleptMs;
      if (aheadMs > LEAP_MS) {
        leapt(Math.round(aheadMs));
        return Math.floor(at - aheadMs);
      }
      sleptMs = slept;
    }
    wall = at;
    monotonic = monotonicNow;
    return at;
  };
  return realAs(clock, {
    now,
    monotonic: () => clock.monotonic(),
    sleep: (ms, signal) => clock.sleep(ms, signal),
    after: (ms, action) => clock.after(ms, action),
    nextTurn: (action) => clock.nextTurn(action),
  });
}
