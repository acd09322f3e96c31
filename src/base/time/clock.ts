import { uptime } from "node:os";
import { clearTimeout as clearTimer, setTimeout as setTimer } from "node:timers";
import { openBunClock } from "./bun-clock.ts";

/** Cancels a timer; safe to call after it fired and more than once. */
export type CancelTimer = () => void;

/**
 * Time for everything above `base/`, injected so that tests and the simulator control it.
 *
 * Wall time (`now`) is for due times and for what people read. Intervals and deadlines use
 * `monotonic`, which no clock adjustment moves.
 */
export interface Clock {
  /** Milliseconds since the Unix epoch. May jump. */
  now(): number;
  /**
   * Milliseconds since an arbitrary start, shared by all processes of one boot. Never goes back.
   */
  monotonic(): number;
  /** Resolves after `ms`; rejects with the signal's reason when it aborts first. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /** Calls `action` once after `ms`. An armed timer does not keep the process alive. */
  after(ms: number, action: () => void): CancelTimer;
  /** Calls `action` in the next turn of the event loop, after I/O that is ready now. */
  nextTurn(action: () => void): void;
  /** Like `monotonic`, but counts the time for which the host was suspended. Default: the same. */
  uptime?(): number;
}

/** Clocks of healthy hosts differ by up to this much. */
export const CLOCKS_APART_MS = 10_000;

/**
 * Whether `at`, the stored time of a past event, lies so far in the future that a clock must be
 * wrong. The wrong clock may be the writer's or ours, so this is never a reason to change a stored
 * time. The tolerance is 20 s: 10 s for the skew of healthy clocks, and 10 s because a worker may
 * record a task's start under a rate limit with a time that lies ahead.
 */
export function isFromAhead(at: number, now: number): boolean {
  return at > now + 2 * CLOCKS_APART_MS;
}

/** Monotonic milliseconds. Avoids `hrtime.bigint()`, which would allocate a `bigint` per call. */
function highResolutionMs(): number {
  const time = process.hrtime();
  return time[0] * 1e3 + time[1] / 1e6;
}

/** The real clock. */
export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: openBunClock() ?? highResolutionMs,
  // Avoids `setTimeout` from timers/promises, which creates an error with a stack for each abort.
  sleep: (ms, signal) =>
    new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const abort = () => {
        clearTimer(timer);
        reject(signal?.reason);
      };
      const end = () => {
        signal?.removeEventListener("abort", abort);
        resolve();
      };
      const timer = setTimer(end, Math.max(0, ms));
      signal?.addEventListener("abort", abort, { once: true });
    }),
  after: (ms, action) => {
    // Node warns of a negative time.
    const timer = setTimeout(action, Math.max(0, ms));
    timer.unref();
    return () => clearTimeout(timer);
  },
  nextTurn: (action) => {
    setImmediate(action);
  },
};

/**
 * The real clock, with the timers that were in place when this module was loaded. It keeps working
 * when a test turns on fake timers, and its timers keep the process alive.
 */
export const unfakedClock: Clock = ((after, cancel, immediately) => ({
  ...systemClock,
  after: (ms, action) => {
    const timer = after(action, Math.max(0, ms));
    return () => cancel(timer);
  },
  nextTurn: (action) => void immediately(action),
}))(setTimeout, clearTimeout, setImmediate);

/** Resolves in the next turn of the event loop. */
export function nextTurn(clock: Pick<Clock, "nextTurn">): Promise<void> {
  return new Promise((resolve) => clock.nextTurn(resolve));
}

/** Starts a timer that does nothing but keep the process alive. */
export function keepAlive(): CancelTimer {
  const timer = setInterval(() => {}, 2 ** 31 - 1);
  return () => clearInterval(timer);
}

/**
 * The property that marks a clock as real. It is a global symbol, because a process may load two
 * copies of etask, as a CommonJS program under tsx does.
 */
const REAL = Symbol.for("etask.realClock");
Object.defineProperty(systemClock, REAL, { value: true });

/** Whether a clock is the real one, even if it belongs to another copy of etask. */
export function isSystemClock(clock: Clock): boolean {
  return REAL in clock;
}

/** Marks `made`, a clock built on `clock`, as real if `clock` is. */
export function realAs<Made extends Clock>(clock: Clock, made: Made): Made {
  return isSystemClock(clock) ? Object.defineProperty(made, REAL, { value: true }) : made;
}

/** Milliseconds since the host booted, including suspended time, which `monotonic` leaves out. */
export function uptimeMs(clock: Clock): number {
  if (isSystemClock(clock)) return uptime() * 1_000;
  return clock.uptime?.() ?? clock.monotonic();
}
