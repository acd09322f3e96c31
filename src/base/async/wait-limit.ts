/**
 * Helpers for the public calls that wait, such as for a task's result, with an optional `timeout`
 * and `signal`. They validate the timeout, combine it with the signal, and keep the process alive
 * during the wait.
 */

import { holdProcess, releaseProcess } from "../async/hold-process.ts";
import { InvalidOptionsError, WaitTimeoutError } from "../errors.ts";
import type { Clock } from "../time/clock.ts";
import { type Duration, durationMs } from "../time/duration.ts";
import { shown } from "../values/options.ts";
import { onAbort } from "./aborted.ts";

/** The longest timer that Node supports, in whole days. */
export const WAIT_MS_MAX: number = 24 * 86_400_000;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when `timeout` is longer than timers allow. */
export function waitMs(timeout: Duration | undefined): number | undefined {
  return timeout === undefined ? undefined : durationMs("timeout", timeout, 1, WAIT_MS_MAX);
}

/** What may end a wait early. */
export interface WaitLimits {
  readonly clock: Clock;
  /** Default: no limit. */
  readonly ms: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** The message of the timeout error: what had not happened after `ms`. */
  readonly late: () => string;
}

/** The limit of one wait; dispose of it when the wait is over. */
export interface WaitLimit extends Disposable {
  /** Aborts with the reason of the given signal, or with a `WaitTimeoutError`. */
  readonly signal: AbortSignal;
}

/**
 * Returns one signal that aborts at the timeout or with the caller's signal. Until the result is
 * disposed, it keeps the process alive, because a store in memory has no socket that would. It
 * avoids `AbortSignal.any`, which leaks memory on long-lived signals.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `signal` is not an `AbortSignal`.
 */
export function limitWait({ clock, ms, signal, late }: WaitLimits): WaitLimit {
  if (signal !== undefined && typeof Object(signal).addEventListener !== "function") {
    throw new InvalidOptionsError(`signal must be an AbortSignal; got ${shown(signal)}.`);
  }
  holdProcess();
  const stop = new AbortController();
  const cancel =
    ms === undefined ? undefined : clock.after(ms, () => stop.abort(new WaitTimeoutError(late())));
  const forget = signal && onAbort(signal, () => stop.abort(signal.reason));
  return {
    signal: stop.signal,
    [Symbol.dispose]: () => {
      cancel?.();
      forget?.();
      releaseProcess();
    },
  };
}

/**
 * Yields the same values, and keeps the process alive while it waits for the next one. Without a
 * `signal` the wait might never end, so then it lets the process exit.
 */
export async function* awaited<T>(
  values: AsyncIterable<T>,
  signal: AbortSignal | undefined,
): AsyncGenerator<T, void> {
  if (!signal) {
    yield* values;
    return;
  }
  holdProcess();
  try {
    for await (const value of values) {
      releaseProcess();
      try {
        yield value;
      } finally {
        holdProcess();
      }
    }
  } finally {
    releaseProcess();
  }
}
