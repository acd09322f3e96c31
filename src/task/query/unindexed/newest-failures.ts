/** Lists failed tasks by time from their dead letters, in a store without the index of tasks. */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { firstOfEach, inRange, type KeyRange, pagesOf } from "../../../store/range.ts";
import type { Entry, Store } from "../../../store/store.ts";
import { failedKey, failedRange, parseFailedKey } from "../../keys/keyspace.ts";
import { currentRevision } from "../../read/current-revision.ts";
import { inKeyOrder } from "../indexes.ts";
import { inTimeOrder, type Listing, positionIn, type Slices } from "../listing.ts";

/** Most queues whose failures are merged by time. */
const QUEUES_MAX = 100;

/** Failures are searched from this far in the future, because workers' clocks may be ahead. */
const FUTURE_MS = 600_000;

/**
 * Lists failed tasks, the newest failure first. The index is sorted by queue and then by time, so
 * this merges the newest entries of each queue. With more than `QUEUES_MAX` queues it falls back to
 * the order of the index, and a cursor is then a key.
 */
export async function* newestFailureFirst(listing: Listing): Slices {
  const { store, clock, queue, limit, cursor } = listing;
  const idOf = ({ key }: Entry) => parseFailedKey(key)?.id;
  const byQueue = (after?: string) =>
    inKeyOrder({ ...listing, cursor: after }, failedRange(), idOf, { keysOnly: true });
  if (cursor !== undefined && inRange(failedRange(), cursor)) return yield* byQueue(cursor);
  const revision = await currentRevision(store);
  const queues = queue === undefined ? await queuesIn(store, failedRange()) : [queue];
  if (queues.length > QUEUES_MAX) return yield* byQueue();
  let after = cursor;
  do {
    const last = positionIn(after) ?? { ms: clock.now() + FUTURE_MS, id: "" };
    const found = await mapConcurrent(queues, (each) => {
      // The period that contains the cursor ends at the cursor's task, within its millisecond.
      const rangeOf = (from: number, to: number) => ({
        start: failedKey(each, from, ""),
        end: to > last.ms ? failedKey(each, last.ms, last.id) : failedKey(each, to, ""),
      });
      return newestEntries(store, rangeOf, last.ms + 1, limit + 1);
    });
    const failures = found.flat().flatMap(({ key }) => parseFailedKey(key) ?? []);
    const positions = failures.map(({ id, at }) => ({ id, ms: at }));
    const all = inTimeOrder(positions, after, -1);
    const listed = all.slice(0, limit);
    after = all.length > limit ? listed.at(-1)?.cursor : undefined;
    yield { listed, cursor: after, revision, keys: failures.length };
  } while (after !== undefined);
}

/** The queues that have entries in an index, found by skipping from one to the next. */
async function queuesIn(store: Store, index: KeyRange): Promise<string[]> {
  const firsts = await firstOfEach(store, index, QUEUES_MAX + 1);
  return firsts.flatMap(({ key }) => key.split("/")[1] ?? []);
}

/** `newestEntries` first reads a period of this length, and scales it by the factor. */
const SPAN_MS_FIRST = 60_000;
const SPAN_FACTOR = 8;
const SPAN_PAGE = { limit: 500, keysOnly: true };

/**
 * The newest entries of an index that is sorted by time, newest first: at least `limit`, if there
 * are that many. Stores read in ascending order only, so this reads one period after another, going
 * back from `untilMs`. A period with more than a page of entries is shortened and read again.
 */
async function newestEntries(
  store: Store,
  rangeOf: (sinceMs: number, untilMs: number) => KeyRange,
  untilMs: number,
  limit: number,
): Promise<Entry[]> {
  const found: Entry[] = [];
  let spanMs = SPAN_MS_FIRST;
  for (let until = untilMs; until > 0 && found.length < limit;) {
    const since = Math.max(0, until - spanMs);
    const { entries, more } = await store.range(rangeOf(since, until), SPAN_PAGE);
    if (more && spanMs > 1) {
      spanMs = Math.ceil(spanMs / SPAN_FACTOR);
      continue;
    }
    const newest = more ? await lastEntries(store, rangeOf(since, until), limit) : entries;
    found.push(...newest.toReversed());
    until = since;
    spanMs *= SPAN_FACTOR;
  }
  return found;
}

/** The last `limit` entries of a range, for a single millisecond that has more than a page. */
async function lastEntries(store: Store, range: KeyRange, limit: number): Promise<Entry[]> {
  let last: Entry[] = [];
  for await (const { entries } of pagesOf(store, range, SPAN_PAGE)) {
    last = [...last, ...entries].slice(-limit);
  }
  return last;
}
