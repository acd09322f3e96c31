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
import { afterKey, inRange, type KeyRange, prefixEnd, prefixRange } from "../../store/range.ts";
import type { Entry, RangeOptions } from "../../store/store.ts";
import { idOfTagEntry } from "../indexes/tag-index.ts";
import { PREFIX } from "../keys/families.ts";
import { dueRange, failedRange } from "../keys/keyspace.ts";
import { allSubqueuesRange } from "../keys/limit-keys.ts";
import { readyOrder, readyRange, shardsOf } from "../keys/ready-keys.ts";
import { isTagPosition, tagPrefix } from "../keys/tag-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { deadLetterIn } from "./dead-letter.ts";
import { longestRunningFirst, oldestWorkflowFirst } from "./in-progress.ts";
import { isNarrowed, slicesAfter } from "./indexed-ids.ts";
import { openIndex, tasksInQueue } from "./lanes.ts";
import { type Listing, listedAt, type Slices, wrongCursor } from "./listing.ts";
import { dueId, inDueOrder, scheduledIds } from "./scheduled.ts";

/** The entries that are read from each shard at once, if a filter tests their values. */
const TESTED_PER_SHARD = 200;

/** The orders that these indexes give. */
export type StateOrder = "ready" | "waiting" | "scheduled" | "running" | "workflows" | "letters";

/** The indexes, by their orders. */
export const STATE_INDEXES: Readonly<Record<StateOrder, (listing: Listing) => Slices>> = {
  /** Pending tasks as they are stored: by queue and shard, then by priority and age. */
  ready: inQueueOrder,
  /** Pending tasks in the order in which workers would take them. */
  waiting: nextTakenFirst,
  /** Scheduled tasks, beginning with the one that is due next. */
  scheduled: nextDueFirst,
  running: longestRunningFirst,
  workflows: oldestWorkflowFirst,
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

/** The task of an entry under `ready/`, if it may match. */
function readyId(listing: Listing, entry: Entry): string | undefined {
  const isInQueue = listing.queues?.includes(entry.key.split("/")[1] ?? "") ?? true;
  return isInQueue ? tasksInQueue(listing, entry)[0]?.id : undefined;
}

/** Reads from the first to the last of the queues in which a matching task can wait. */
async function* inQueueOrder(listing: Listing): Slices {
  const index = listing.names && (await openIndex({ ...listing, states: ["pending"] }));
  if (index?.pendingIn.length === 0) return yield* slicesAfter({ ...index, ids: [] });
  const starts = (index?.pendingIn ?? listing.queues)?.map((queue) => readyRange(queue).start);
  const [start = PREFIX.ready, ...others] = starts?.sort() ?? [];
  const range = { start, end: prefixEnd(others.at(-1) ?? start) };
  yield* inKeyOrder(listing, range, (entry) => readyId(listing, entry));
}

/** Tasks that fit on one page are read and sorted, which saves the scan of `due/`. */
async function* nextDueFirst(listing: Listing): Slices {
  const ids = await scheduledIds(listing);
  if (ids && ids.size <= listing.limit) {
    const revision = await currentRevision(listing.store);
    return yield { listed: await inDueOrder(listing, ids), cursor: undefined, revision, keys: 0 };
  }
  const keysOnly = ids !== undefined || !isNarrowed(listing);
  const idOf = (entry: Entry) => dueId(listing, entry, ids);
  yield* inKeyOrder(listing, dueRange(INSTANT_MS_MAX), idOf, { keysOnly });
}

/**
 * Lists an index in the order of its keys; a cursor is a key. `idOf` returns the task of an entry,
 * or `undefined` to skip it. The first read is one page long, and later ones are as long as
 * allowed.
 */
export async function* inKeyOrder(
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
  const keysOnly = listing.names === undefined && listing.sinceMs === 0;
  const options = { limit: keysOnly ? limit + 1 : TESTED_PER_SHARD, keysOnly };
  let { cursor } = listing;
  while (cursor === undefined || !inRange(subqueues, cursor)) {
    const pages = await mapConcurrent(shardsOf(queue), ({ prefix }) => {
      const start = cursor === undefined ? prefix : afterKey(prefix + cursor);
      const range = { start, end: prefixEnd(prefix) };
      return new PageReader(store).range(range, options);
    });
    const all = pages.flatMap(({ entries }) => entries);
    // The order is known only as far as every shard has been read.
    const ends = new Set(pages.map(({ entries, more }) => more && entries.at(-1)));
    all.sort((a, b) => (readyOrder(a.key) < readyOrder(b.key) ? -1 : 1));
    const known = all.findIndex((entry) => ends.has(entry)) + 1 || Number.POSITIVE_INFINITY;
    const count = keysOnly ? Math.min(known, limit) : known;
    const found = await mapConcurrent(all.slice(0, count), async (listed) => {
      const entry = keysOnly ? await store.get(listed.key) : listed;
      const id = entry && readyId(listing, entry);
      return id === undefined ? [] : [{ id, cursor: readyOrder(listed.key) }];
    });
    const listed = found.flat();
    const last = count === known || count < all.length ? all[count - 1] : undefined;
    if (last) {
      cursor = readyOrder(last.key);
    } else {
      const { entries } = await store.range(subqueues, { limit: 1, keysOnly: true });
      cursor = entries.length > 0 ? subqueues.start : undefined;
    }
    yield { listed, cursor, revision: pages[0]?.revision ?? 0, keys: all.length };
    if (cursor === undefined) return;
  }
  yield* inKeyOrder({ ...listing, cursor }, subqueues, (entry) => readyId(listing, entry));
}
