/**
 * The Beat periodically rewrites a *heartbeat* key in some ranges (`beat/heartbeat.ts`), so that a
 * watch which has stopped working can be told from a range without changes. The key is the range's
 * prefix followed by `~`. It carries no data, so consumers of a watch filter it out.
 */
import type { KeyRange } from "../store/range.ts";
import type { Store, WatchBatch, WatchOptions } from "../store/store.ts";

/** The heartbeat key of a range that covers a prefix. */
export function heartbeatOf({ start }: KeyRange): string {
  return `${start}~`;
}

/**
 * The changes of a range as from `Store.watch`, without its heartbeat, so some batches are empty.
 *
 * @throws HistoryLostError (`HISTORY_LOST`), StoreClosedError (`STORE_CLOSED`)
 */
export async function* watchChanges(
  store: Store,
  range: KeyRange,
  options: WatchOptions,
): AsyncGenerator<WatchBatch, void> {
  const heartbeat = heartbeatOf(range);
  for await (const { revision, events } of store.watch(range, options)) {
    yield { revision, events: events.filter(({ key }) => key !== heartbeat) };
  }
}
