/**
 * Lists the tasks in one state, or with one tag, by reading that index. So a page costs the same
 * however many other tasks there are. Pending tasks have an entry under `ready/`, scheduled ones
 * under `due/`, and failed ones under `failed/`.
 *
 * Each function here yields slices of task ids with cursors. The caller, `query.ts`, reads those
 * tasks, applies the filter, and stops when its page is full.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import {
  afterKey,
  firstOfEach,
  inRange,
  type KeyRange,
  pagesOf,
  prefixEnd,
  prefixRange,
} from "../../store/range.ts";
import type { Entry, RangeOptions, Store } from "../../store/store.ts";
import { idOfTagEntry } from "../indexes/tag-index.ts";
import { dueRange, failedKey, failedRange, idOfDueKey, parseFailedKey } from "../keys/keyspace.ts";
import { allSubqueuesRange } from "../keys/limit-keys.ts";
import { readyOrder, readyRange, shardsOf } from "../keys/ready-keys.ts";
import { isTagPosition, tagPrefix } from "../keys/tag-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeReady } from "../records/decode.ts";
import { deadLetterIn } from "./dead-letter.ts";
import { longestRunningFirst, oldestWorkflowFirst } from "./in-progress.ts";
import {
  inTimeOrder,
  type Listing,
  listedAt,
  positionIn,
  type Slices,
  wrongCursor,
} from "./listing.ts";

/** Most queues whose failures are merged by time. */
const QUEUES_MAX = 100;

/** Failures are searched from this far in the future, because workers' clocks may be ahead. */
const FUTURE_MS = 600_000;

const KEYS_ONLY = { keysOnly: true };

/** The orders that these indexes give. */
export type StateOrder =
  "ready" | "waiting" | "scheduled" | "running" | "workflows" | "failed" | "letters";

/** The indexes, by their orders. */
export const STATE_INDEXES: Readonly<Record<StateOrder, (listing: Listing) => Slices>> = {
  /** Pending tasks as they are stored: by queue and shard, then by priority and age. */
  ready: (listing) => inKeyOrder(listing, readyRange(listing.queue), readyId),
  /** Pending tasks in the order in which workers would take them. */
  waiting: nextTakenFirst,
  /** Scheduled tasks, beginning with the one that is due next. */
  scheduled: (listing) =>
    inKeyOrder(listing, dueRange(INSTANT_MS_MAX), ({ key }) => idOfDueKey(key), KEYS_ONLY),
  running: longestRunningFirst,
  workflows: oldestWorkflowFirst,
  failed: newestFailureFirst,
  /** Failed tasks as their dead letters are stored: by queue, the oldest failure first. */
  letters: (listing) =>
    inKeyOrder(listing, failedRange(listing.queue), (entry) => idIfMatching(listing, entry)),
};

/** Applies the filter to an entry of `failed/` (a dead letter), which names no node or parent. */
function idIfMatching({ matches }: Listing, entry: Entry): string | undefined {
  const deadLetter = deadLetterIn(entry);
  if (!deadLetter) return undefined;
  const ms = deadLetter.failedAt.getTime();
  const isMatch = matches({ ...deadLetter, state: "failed", createdMs: ms, changedMs: ms });
  return isMatch ? deadLetter.id : undefined;
}

function readyId(entry: Entry): string | undefined {
  return readOr(entry, decodeReady)?.id;
}

/**
 * Lists an index in the order of its keys; a cursor is a key. `idOf` returns the task of an entry,
 * or `undefined` to skip it. The first read is one page long, and later ones are as long as
 * allowed.
 */
async function* inKeyOrder(
  { store, cursor, limit }: Listing,
  range: KeyRange,
  idOf: (entry: Entry) => string | undefined,
  options: Pick<RangeOptions, "keysOnly"> = {},
): Slices {
  const isCursorValid =
    cursor === undefined || (typeof cursor === "string" && inRange(range, cursor));
  if (!isCursorValid) throw wrongCursor(cursor);
  const reader = new PageReader(store);
  let after = cursor;
  let size = Math.min(limit, RANGE_LIMIT_MAX);
  do {
    const start = after === undefined ? range.start : afterKey(after);
    const page = await reader.range({ ...range, start }, { ...options, limit: size });
    const { entries, more, revision } = page;
    after = more ? entries.at(-1)?.key : undefined;
    yield { listed: listedAt(entries, idOf), cursor: after, revision, keys: entries.length };
    size = RANGE_LIMIT_MAX;
  } while (after !== undefined);
}

/** The tasks with the filter's tag, newest first. A cursor is the end of a key in that index. */
export async function* byTag(listing: Listing): Slices {
  const { cursor, tag } = listing;
  if (cursor !== undefined && !isTagPosition(cursor)) throw wrongCursor(cursor);
  const prefix = tagPrefix(tag as string);
  const byKey = { ...listing, cursor: cursor && prefix + cursor };
  for await (const slice of inKeyOrder(byKey, prefixRange(prefix), idOfTagEntry)) {
    const listed = slice.listed.map(({ id, cursor, entry }) => {
      return { id, cursor: cursor.slice(prefix.length), existedAt: entry?.modRevision };
    });
    yield { ...slice, listed, cursor: slice.cursor?.slice(prefix.length) };
  }
}

/**
 * Lists the pending tasks of one queue, beginning with the one that a worker would take next.
 *
 * Tasks without limits come first. They are spread over the queue's shards, which this merges by
 * `readyOrder`, the end of a key with priority and age. Tasks with limits follow, grouped by their
 * limits and keys. A cursor is a `readyOrder` in the first phase, and a key in the second.
 */
async function* nextTakenFirst(listing: Listing): Slices {
  const { store, queue, limit } = listing;
  if (queue === undefined) return yield* STATE_INDEXES.ready(listing);
  const subqueues = allSubqueuesRange(queue);
  let { cursor } = listing;
  while (cursor === undefined || !inRange(subqueues, cursor)) {
    const pages = await mapConcurrent(shardsOf(queue), ({ prefix }) => {
      const start = cursor === undefined ? prefix : afterKey(prefix + cursor);
      const range = { start, end: prefixEnd(prefix) };
      return new PageReader(store).range(range, { limit: limit + 1, keysOnly: true });
    });
    const all = pages.flatMap(({ entries }) => entries);
    const first = all
      .sort((a, b) => (readyOrder(a.key) < readyOrder(b.key) ? -1 : 1))
      .slice(0, limit);
    const found = await mapConcurrent(first, async ({ key }) => {
      const entry = await store.get(key);
      const id = entry && readyId(entry);
      return id === undefined ? [] : [{ id, cursor: readyOrder(key) }];
    });
    const listed = found.flat();
    const last = all.length > limit ? first.at(-1) : undefined;
    if (last) {
      cursor = readyOrder(last.key);
    } else {
      const { entries } = await store.range(subqueues, { limit: 1, keysOnly: true });
      cursor = entries.length > 0 ? subqueues.start : undefined;
    }
    yield { listed, cursor, revision: pages[0]?.revision ?? 0, keys: all.length };
    if (cursor === undefined) return;
  }
  yield* inKeyOrder({ ...listing, cursor }, subqueues, readyId);
}

/**
 * Lists failed tasks, the newest failure first. The index is sorted by queue and then by time, so
 * this merges the newest entries of each queue. With more than `QUEUES_MAX` queues it falls back to
 * the order of the index, and a cursor is then a key.
 */
async function* newestFailureFirst(listing: Listing): Slices {
  const { store, clock, queue, limit, cursor } = listing;
  const idOf = ({ key }: Entry) => parseFailedKey(key)?.id;
  const byQueue = (after?: string) =>
    inKeyOrder({ ...listing, cursor: after }, failedRange(), idOf, KEYS_ONLY);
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
