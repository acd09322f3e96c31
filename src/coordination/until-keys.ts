/**
 * Waits for a change of keys. The caller reads first, and waits from the revision of its read, so
 * no change is missed in between.
 */
import { onAbort } from "../base/async/aborted.ts";
import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import { type KeyRange, keyRange } from "../store/range.ts";
import type { Revision, Store, WatchBatch, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";

/** The start and end of a wait. */
export interface KeyWait {
  readonly after: Revision;
  readonly signal: AbortSignal;
  /** Ends the wait after this time, so that a caller whose watch has died reads again. */
  readonly limit?: { readonly clock: Clock; readonly ms: number };
}

/**
 * The first value other than `undefined` that `judge` returns for a batch of changes in one of the
 * ranges; `undefined` if the signal or the limit comes first. A batch may be empty.
 *
 * @throws HistoryLostError (`HISTORY_LOST`): read the keys again.
 */
export async function untilKeys<T>(
  store: Store,
  ranges: readonly [KeyRange, ...KeyRange[]],
  { after, signal, limit }: KeyWait,
  judge: (batch: WatchBatch) => T | undefined | Promise<T | undefined>,
): Promise<T | undefined> {
  if (signal.aborted) return undefined;
  const over = new AbortController();
  const forget = onAbort(signal, (reason) => over.abort(reason));
  const cancel = limit?.clock.after(limit.ms, () => over.abort());
  const watch = async (range: KeyRange) => {
    for await (const batch of store.watch(range, { after, signal: over.signal })) {
      const verdict = await judge(batch);
      if (verdict !== undefined) return verdict;
    }
    return undefined;
  };
  try {
    return await Promise.race(ranges.map(watch));
  } finally {
    cancel?.();
    forget();
    if (ranges.length > 1) over.abort();
  }
}

/** The judge for a wait that any change ends. */
export function firstChange({ events }: WatchBatch): WatchEvent | undefined {
  return events[0];
}

/** For `catch`, where the caller reads again anyway. Throws every other error. */
export function ignoreLostHistory(error: unknown): undefined {
  if (!(error instanceof HistoryLostError)) throw error;
}

/**
 * Resolves when a key does not exist, or when `signal` aborts. If the store can lose events, it
 * reads the key every `pollMs`.
 */
export async function untilGone(
  store: Store,
  clock: Clock,
  { key, pollMs }: { readonly key: string; readonly pollMs: number },
  signal: AbortSignal,
): Promise<void> {
  const range = keyRange(key);
  const isGone = ({ events }: WatchBatch) => events.at(-1)?.type === "delete" || undefined;
  const polling = store.hasLosslessWatches ? {} : { limit: { clock, ms: pollMs } };
  while (!signal.aborted) {
    try {
      const { entries, revision: after } = await store.range(range);
      const wait = { after, signal, ...polling };
      if (entries.length === 0 || (await untilKeys(store, [range], wait, isGone))) return;
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
      publish("etask:watch:relisted", { range: key, reason: error.message });
    }
  }
}
