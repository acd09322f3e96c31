import type { CancelTimer, Clock } from "./clock.ts";

/**
 * A timer that fires this late means that the event loop was blocked and nothing could be heard.
 */
const BLOCKED_MS = 250;
/** Most restarts of a wait for that reason: a busy process must notice a silent server, too. */
const RESTARTS_MAX = 3;

/** How long a connection may be silent. */
export interface SilenceLimit {
  readonly ms: number;
  /** Time of the last sign of life on the monotonic clock. Default: none since the beginning. */
  readonly heardAt?: () => number;
  /** Upper bound of the whole wait, whatever is heard. Default: none. */
  readonly mostMs?: number;
  /** When the wait began, on the monotonic clock. Default: now. */
  readonly since?: number;
}

/**
 * Calls `over` after `ms` of silence.
 *
 * Node runs timers before it reads sockets. So after a handler has blocked the event loop for
 * seconds, a plain timer would give up on an answer that arrived long ago. This one lets pending
 * data be read first, and waits once more if the loop was blocked.
 */
export function limitSilence(clock: Clock, limit: SilenceLimit, over: () => void): CancelTimer {
  const calledAt = clock.monotonic();
  const { ms, heardAt, mostMs = Number.POSITIVE_INFINITY, since = calledAt } = limit;
  const endsAt = since + mostMs;
  let restarts = 0;
  let cancelled = false;
  let cancelTimer: CancelTimer = () => {};
  const wait = (waitMs: number) => {
    const dueAt = clock.monotonic() + waitMs;
    cancelTimer = clock.after(Math.max(0, waitMs), () => {
      if (clock.monotonic() - dueAt > BLOCKED_MS && restarts < RESTARTS_MAX) {
        restarts += 1;
        clock.nextTurn(() => look(ms));
      } else clock.nextTurn(() => look(0));
    });
  };
  const look = (moreMs: number) => {
    if (cancelled) return;
    const now = clock.monotonic();
    const quietUntil = heardAt === undefined ? now : heardAt() + ms;
    const leftMs = Math.min(Math.max(quietUntil - now, moreMs), endsAt - now);
    if (leftMs > 0) wait(leftMs);
    else over();
  };
  wait(Math.min(ms, mostMs) - (calledAt - since));
  return () => {
    cancelled = true;
    cancelTimer();
  };
}
