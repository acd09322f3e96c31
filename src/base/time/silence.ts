/**
 * Timeouts for connections to a server that do not fire just because this process was busy.
 *
 * Node runs timers before it reads sockets. So after a handler has blocked the event loop for
 * seconds, a plain timer would give up on an answer that arrived long ago. The timeouts here let
 * pending data be read first, and start over if the event loop was blocked.
 */

import type { CancelTimer, Clock } from "./clock.ts";

/** A timer that fires this late means that the event loop was blocked and read no socket. */
const BLOCKED_MS = 250;
/** How often a wait may start over for that reason; a busy process must notice a dead server. */
const RESTARTS_MAX = 3;

/** How long a connection may be silent. */
export interface SilenceLimit {
  readonly ms: number;
  /** Time of the last sign of life on the monotonic clock. Default: none since the beginning. */
  readonly heardAt?: () => number;
  /** Upper bound of the whole wait, whatever is heard. Default: none. */
  readonly mostMs?: number;
}

/** Calls `expire` after `limit.ms` without a sign of life, unless it is cancelled first. */
export function limitSilence(clock: Clock, limit: SilenceLimit, expire: () => void): CancelTimer {
  return startTimer(clock, { limit, expire, since: clock.monotonic() });
}

interface Wait {
  readonly limit: SilenceLimit;
  readonly expire: () => void;
  /** When it began, on the monotonic clock. */
  readonly since: number;
  cancel?: CancelTimer;
}

/**
 * {@link limitSilence} for the requests of a connection, most of which are answered within
 * milliseconds. They share one timer, and only those still pending when it fires get their own.
 */
export class SilenceLimits {
  readonly #clock: Clock;
  readonly #waitsOnSharedTimer = new Set<Wait>();
  /** When the shared timer fires: no later than any of those waits can be over. */
  #dueAt = Number.NEGATIVE_INFINITY;
  #cancelShared: CancelTimer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Like {@link limitSilence}, on the shared timer. */
  limit(limit: SilenceLimit, expire: () => void): CancelTimer {
    const since = this.#clock.monotonic();
    const ms = Math.min(limit.ms, limit.mostMs ?? limit.ms);
    // Start a new shared timer if there is none, if it would fire too late for this wait, or if it
    // is overdue. An overdue timer may never fire: a user's test may have reset its fake timers.
    if (since >= this.#dueAt || since + ms < this.#dueAt) {
      this.#giveOwnTimers();
      this.#dueAt = since + ms;
      this.#cancelShared = this.#clock.after(ms, this.#giveOwnTimers);
    }
    const wait: Wait = { limit, expire, since };
    this.#waitsOnSharedTimer.add(wait);
    return () => {
      this.#waitsOnSharedTimer.delete(wait);
      wait.cancel?.();
    };
  }

  readonly #giveOwnTimers = (): void => {
    this.#cancelShared?.();
    this.#dueAt = Number.NEGATIVE_INFINITY;
    for (const wait of this.#waitsOnSharedTimer) wait.cancel = startTimer(this.#clock, wait);
    this.#waitsOnSharedTimer.clear();
  };
}

/** Runs one wait on a timer of its own. The wait may have begun earlier, at `since`. */
function startTimer(clock: Clock, { limit, expire, since }: Wait): CancelTimer {
  const { ms, heardAt, mostMs = Number.POSITIVE_INFINITY } = limit;
  const endsAt = since + mostMs;
  let restarts = 0;
  let cancelled = false;
  let cancelTimer: CancelTimer = () => {};
  const wait = (waitMs: number) => {
    const dueAt = clock.monotonic() + waitMs;
    cancelTimer = clock.after(Math.max(0, waitMs), () => {
      if (clock.monotonic() - dueAt > BLOCKED_MS && restarts < RESTARTS_MAX) {
        restarts += 1;
        clock.nextTurn(() => expireOrWait(ms));
      } else clock.nextTurn(() => expireOrWait(0));
    });
  };
  // Runs after pending data was read. `moreMs` is extra time, granted after a blocked event loop.
  const expireOrWait = (moreMs: number) => {
    if (cancelled) return;
    const now = clock.monotonic();
    const quietUntil = heardAt === undefined ? now : heardAt() + ms;
    const leftMs = Math.min(Math.max(quietUntil - now, moreMs), endsAt - now);
    if (leftMs > 0) wait(leftMs);
    else expire();
  };
  wait(Math.min(ms, mostMs) - (clock.monotonic() - since));
  return () => {
    cancelled = true;
    cancelTimer();
  };
}
