import type { Clock } from "../time/clock.ts";
import { onAbort } from "./aborted.ts";
import { createDeferred } from "./deferred.ts";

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
 * Resolves to the value of `act`, or to `undefined` when the bounds end the wait first. Rejects
 * when `act` does. Leaves no timer and no listener behind.
 */
export async function within<T>(
  act: Promise<T>,
  { ms, clock, signals = [] }: Bounds,
): Promise<T | undefined> {
  const limit = createDeferred<undefined>();
  const end = () => limit.resolve(undefined);
  const settled = ms === undefined ? undefined : new AbortController();
  // A sleep keeps the process alive, as callers expect while they await this.
  if (ms !== undefined) clock?.sleep(ms, settled?.signal).then(end, () => {});
  const forget = signals.map((signal) => onAbort(signal, end));
  try {
    return await Promise.race([act, limit.promise]);
  } finally {
    // A given reason saves Node from creating an error, which would cost more than all the rest.
    settled?.abort(SETTLED);
    for (const each of forget) each();
  }
}

/** Resolves when the bounds end the wait. */
export async function untilOver(bounds: Bounds): Promise<void> {
  await within(new Promise<never>(() => {}), bounds);
}
