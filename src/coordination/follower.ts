import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import { afterKey, type KeyRange } from "../store/range.ts";
import type { Entry, Revision, Store, WatchBatch } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { heartbeatOf, watchChanges, watchLive } from "./live-watch.ts";

/**
 * Receives a consistent view of a range: everything at one revision, then every change after it.
 */
export interface FollowerSink {
  /** Reads what else is needed for the `reset` at `revision`, which waits for it. */
  prepare?(revision: Revision): Promise<void>;
  /** The whole range as of `revision`; replaces everything before. */
  reset(entries: readonly Entry[], revision: Revision): void;
  /** The next changes, without gaps. */
  apply(batch: WatchBatch): void;
}

/**
 * Follows a range that is small enough to list: lists it at one revision and watches from there, so
 * no change is missed in between. If history is lost, it lists again; with a clock, it also
 * replaces a watch that has died unnoticed (see `live-watch.ts`). The sink never sees the range's
 * heartbeat. Ends when `signal` aborts. Throws what the store throws; calling it again starts with
 * a new list. With `background`, it does not keep the process alive.
 */
export async function follow(
  store: Store,
  range: KeyRange,
  sink: FollowerSink,
  signal: AbortSignal,
  clock?: Clock,
  background = false,
): Promise<void> {
  while (!signal.aborted) {
    try {
      const { entries, revision } = await listAll(store, range);
      if (sink.prepare) await sink.prepare(revision);
      sink.reset(entries, revision);
      const options = { after: revision, signal, background };
      const batches = clock
        ? watchLive(store, range, { ...options, clock })
        : watchChanges(store, range, options);
      for await (const batch of batches) sink.apply(batch);
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
      publish("etask:watch:relisted", { range: range.start, reason: error.message });
    }
  }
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
