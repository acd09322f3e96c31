import type { Clock } from "../../src/base/time/clock.ts";

/** A clock whose wall time is wrong by `skewMs`, which may change at any time. */
export interface WrongClock extends Clock {
  skewMs: number;
}

/** A clock that goes with `clock`; right until its `skewMs` is changed. */
export function createWrongClock(clock: Clock, skewMs = 0): WrongClock {
  const wrong: WrongClock = {
    skewMs,
    now: () => clock.now() + wrong.skewMs,
    monotonic: () => clock.monotonic(),
    sleep: (ms, signal) => clock.sleep(ms, signal),
    after: (ms, action) => clock.after(ms, action),
    nextTurn: (action) => clock.nextTurn(action),
  };
  return wrong;
}
