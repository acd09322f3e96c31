/**
 * Keeps an in-memory copy of a key range up to date: read the range at one revision, then watch it
 * from that revision. If the watch cannot deliver every change (`HistoryLostError`), the range is
 * read again, which is called a *relist*.
 *
 * `follow` does all of this for a small range. `RangeFollower` is only the retry loop, for callers
 * that read and watch in their own way. A range's *heartbeat* is a key that the Beat rewrites
 * periodically to show that watches work; it is not data, and is filtered out.
 */
import { onAbort } from "../base/async/aborted.ts";
import { publish } from "../base/events/events.ts";
import { afterKey, type KeyRange, keyRange } from "../store/range.ts";
import type { Entry, Revision, Store, WatchBatch } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { heartbeatOf, watchChanges } from "./heartbeats.ts";
import { untilKeys } from "./until-keys.ts";

/** Receives a consistent view of a range: all of it at one revision, then each later change. */
export interface FollowerSink {
  /** Lets the sink read other data as of `revision`. It is awaited before each `reset`. */
  prepare?(revision: Revision): Promise<void>;
  /** The whole range as of `revision`; replaces everything before. */
  reset(entries: readonly Entry[], revision: Revision): void;
  /** The next changes, without gaps. */
  apply(batch: WatchBatch): void;
}

/** Repeats a caller's read and watch of a range whenever history is lost or `relist` is called. */
export class RangeFollower {
  /** Aborts the current call of `readAndWatch`. */
  #current: AbortController | undefined;

  /**
   * Repeats `readAndWatch` until `signal` aborts. Throws what the store throws, and can be called
   * again afterwards.
   */
  async run(
    range: KeyRange,
    signal: AbortSignal,
    readAndWatch: (ends: AbortSignal) => Promise<void>,
  ): Promise<void> {
    while (!signal.aborted) {
      const current = new AbortController();
      this.#current = current;
      const removeListener = onAbort(signal, () => current.abort());
      try {
        await readAndWatch(current.signal);
      } catch (error) {
        if (!(error instanceof HistoryLostError)) throw error;
        publish("etask:watch:relisted", { range: range.start, reason: error.message });
      } finally {
        removeListener();
        current.abort();
      }
    }
  }

  /** Ends the current watch, so that the range is read again. */
  relist(): void {
    this.#current?.abort();
  }
}

/**
 * Follows a range that is small enough to list, until `signal` aborts. The sink never sees the
 * range's heartbeat. Throws what the store throws; calling it again starts with a new list. With
 * `background`, it does not keep the process alive.
 */
export function follow(
  store: Store,
  range: KeyRange,
  sink: FollowerSink,
  signal: AbortSignal,
  background = false,
): Promise<void> {
  return new RangeFollower().run(range, signal, async (ends) => {
    const { entries, revision } = await listAll(store, range);
    if (sink.prepare) await sink.prepare(revision);
    sink.reset(entries, revision);
    const options = { after: revision, signal: ends, background };
    for await (const batch of watchChanges(store, range, options)) sink.apply(batch);
  });
}

/**
 * Resolves when a key does not exist, or when `signal` aborts. The watch is checked every
 * `checkMs`, so a lost delete event delays the result by up to that time.
 */
export async function untilGone(
  store: Store,
  { key, checkMs }: { readonly key: string; readonly checkMs: number },
  signal: AbortSignal,
): Promise<void> {
  const range = keyRange(key);
  // `untilKeys` keeps waiting only on `undefined`, so `false` must not be returned.
  const isGone = ({ events }: WatchBatch) => events.at(-1)?.type === "delete" || undefined;
  const stop = new AbortController();
  const removeListener = onAbort(signal, () => stop.abort());
  const readAndWatch = async (ends: AbortSignal) => {
    const { entries, revision: after } = await store.range(range);
    const wait = { after, signal: ends, check: { everyMs: () => checkMs } };
    if (entries.length === 0 || (await untilKeys(store, [range], wait, isGone))) stop.abort();
  };
  await new RangeFollower().run(range, stop.signal, readAndWatch).finally(removeListener);
}

/**
 * Every entry of a range as of one revision, page by page, without the range's heartbeat. Only for
 * ranges that are known to be small.
 */
export async function listAll(
  store: Store,
  range: KeyRange,
): Promise<{ entries: Entry[]; revision: Revision }> {
  const first = await store.range(range);
  const { revision } = first;
  const entries = [...first.entries];
  let { more } = first;
  while (more) {
    const last = entries.at(-1);
    if (!last) break;
    const page = await store.range({ start: afterKey(last.key), end: range.end }, { revision });
    entries.push(...page.entries);
    more = page.more;
  }
  const heartbeat = heartbeatOf(range);
  return { entries: entries.filter(({ key }) => key !== heartbeat), revision };
}
