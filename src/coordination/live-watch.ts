/**
 * A watch that notices when it is dead.
 *
 * A watch that delivers nothing may have nothing to report, or the server may have forgotten it:
 * servers had such bugs, and so did proxies. So the leading Beat writes a heartbeat key into each
 * watched range at a steady pace. Silence alone proves nothing, because there may be no leader:
 * after {@link SILENCE_MS} without a batch the heartbeat key is read. The watch is dead only if
 * that key was written after everything that the watch has delivered. Then a new watch resumes
 * after the last delivered revision, so nothing is missed or repeated; if that revision is
 * compacted, it ends with `HISTORY_LOST` like any other watch. A heartbeat that is still on its way
 * looks the same; then the new watch is superfluous but harmless.
 *
 * While the store is away the read fails, and is repeated after the same time. Consumers of the
 * batches never see the heartbeat itself.
 */

import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import type { KeyRange } from "../store/range.ts";
import type { Revision, Store, WatchBatch, WatchOptions } from "../store/store.ts";

/** Three periods of the Beat's heartbeat. */
export const SILENCE_MS = 30_000;

/** The start and end of a live watch. */
export interface LiveWatchOptions extends WatchOptions {
  readonly signal: AbortSignal;
  readonly clock: Clock;
  /** For a range without a heartbeat: whether it has changed after a revision. */
  hasChanged?(after: Revision): Promise<boolean>;
}

/** The heartbeat key of a range that covers a prefix. */
export function heartbeatOf({ start }: KeyRange): string {
  return `${start}~`;
}

/**
 * The changes of a range as from `Store.watch`, without its heartbeat, so some batches are empty.
 * It does not notice that it is dead: where the range has a heartbeat, prefer {@link watchLive}.
 *
 * @throws HistoryLostError (`HISTORY_LOST`), StoreClosedError (`STORE_CLOSED`)
 */
export async function* watchChanges(
  store: Store,
  range: KeyRange,
  options: WatchOptions,
): AsyncGenerator<WatchBatch, void> {
  for await (const batch of store.watch(range, options)) yield without(heartbeatOf(range), batch);
}

/** As {@link watchChanges}, but replaces a watch that has died, if those of the store can. */
export function watchLive(
  store: Store,
  range: KeyRange,
  options: LiveWatchOptions,
): AsyncGenerator<WatchBatch, void> {
  const watch = store.hasLosslessWatches ? watchChanges : watchWithHeartbeat;
  return watch(store, range, options);
}

async function* watchWithHeartbeat(
  store: Store,
  range: KeyRange,
  { after, signal, clock, background = false, hasChanged }: LiveWatchOptions,
): AsyncGenerator<WatchBatch, void> {
  const heartbeat = heartbeatOf(range);
  let position = after;
  while (!signal.aborted) {
    const dead = new AbortController();
    const ends = AbortSignal.any([signal, dead.signal]);
    const missed = async () =>
      hasChanged
        ? hasChanged(position)
        : ((await store.get(heartbeat))?.modRevision ?? 0) > position;
    let cancel = () => {};
    const listen = () => {
      cancel = clock.after(SILENCE_MS, async () => {
        const again = cancel;
        if (await missed().catch(() => false)) dead.abort();
        else if (cancel === again) listen();
      });
    };
    listen();
    try {
      const options = { after: position, signal: ends, background };
      for await (const batch of store.watch(range, options)) {
        cancel();
        cancel = () => {};
        position = batch.revision;
        yield without(heartbeat, batch);
        listen();
      }
    } finally {
      cancel();
      cancel = () => {};
    }
    if (!dead.signal.aborted) return;
    publish("etask:watch:relisted", { range: range.start, reason: "The watch had gone silent." });
  }
}

function without(heartbeat: string, batch: WatchBatch): WatchBatch {
  return { ...batch, events: batch.events.filter(({ key }) => key !== heartbeat) };
}
