/**
 * Waits for a change of keys. The caller reads first, and waits from the revision of its read, so
 * no change is missed in between.
 */
import { onAbort } from "../base/async/aborted.ts";
import type { Clock } from "../base/time/clock.ts";
import type { KeyRange } from "../store/range.ts";
import type { Store, WatchBatch, WatchEvent, WatchOptions } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";

/** The start and end of a wait. */
export interface KeyWait extends Pick<WatchOptions, "after" | "background" | "check"> {
  readonly signal: AbortSignal;
  /** Ends the wait after this time. */
  readonly limit?: { readonly clock: Clock; readonly ms: number };
}

/**
 * Watches the ranges, and calls `judge` with each batch of changes, which may be empty. Resolves to
 * the first result of `judge` that is not `undefined`, or to `undefined` if the signal aborts or
 * the time limit passes first.
 *
 * @throws HistoryLostError (`HISTORY_LOST`): read the keys again.
 */
export async function untilKeys<T>(
  store: Store,
  ranges: readonly [KeyRange, ...KeyRange[]],
  { signal, limit, ...options }: KeyWait,
  judge: (batch: WatchBatch) => T | undefined | Promise<T | undefined>,
): Promise<T | undefined> {
  if (signal.aborted) return undefined;
  const stop = new AbortController();
  const removeListener = onAbort(signal, (reason) => stop.abort(reason));
  const cancel = limit?.clock.after(limit.ms, () => stop.abort());
  const watch = async (range: KeyRange) => {
    for await (const batch of store.watch(range, { ...options, signal: stop.signal })) {
      const verdict = await judge(batch);
      if (verdict !== undefined) return verdict;
    }
    return undefined;
  };
  try {
    return await Promise.race(ranges.map(watch));
  } finally {
    cancel?.();
    removeListener();
    // The watch that won has ended by itself; only the others need to be aborted.
    if (ranges.length > 1) stop.abort();
  }
}

/** The judge for a wait that any change ends. */
export function firstChange({ events }: WatchBatch): WatchEvent | undefined {
  return events[0];
}

/** A `catch` handler that turns lost history into `undefined`, and rethrows other errors. */
export function ignoreLostHistory(error: unknown): undefined {
  if (!(error instanceof HistoryLostError)) throw error;
}
