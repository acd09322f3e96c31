import type { Clock } from "../time/clock.ts";
import { onAbort } from "./aborted.ts";

const SETTLED = "settled";

/** What may end a wait early. */
export interface Bounds {
  /** Longest wait. Needs `clock`. */
  readonly ms?: number;
  readonly clock?: Clock;
  /** The wait ends when one of them aborts. */
  readonly signals?: readonly AbortSignal[];
}

/**
 * Waits for `promise`, but no longer than `ms`, and only until one of the `signals` aborts.
 * Resolves to its value, or to `undefined` if the wait ends first; rejects if `promise` does. The
 * work behind the promise is not cancelled. Leaves no timer and no listener behind.
 */
export async function within<T>(
  promise: Promise<T>,
  { ms, clock, signals = [] }: Bounds,
): Promise<T | undefined> {
  const limit = Promise.withResolvers<undefined>();
  const end = () => limit.resolve(undefined);
  const settled = ms === undefined ? undefined : new AbortController();
  // A sleep keeps the process alive, as callers expect while they await this.
  if (ms !== undefined) clock?.sleep(ms, settled?.signal).then(end, () => {});
  const removeListeners = signals.map((signal) => onAbort(signal, end));
  try {
    return await Promise.race([promise, limit.promise]);
  } finally {
    // Cancels the sleep. Passing a reason saves Node from creating an error, which is expensive.
    settled?.abort(SETTLED);
    for (const each of removeListeners) each();
  }
}

/** Resolves when the bounds end the wait. */
export async function untilOver(bounds: Bounds): Promise<void> {
  await within(new Promise<never>(() => {}), bounds);
}
