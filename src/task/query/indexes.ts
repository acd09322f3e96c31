/** Lists tasks by the index of their state, so a page costs the same however many there are. */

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
} from "../../store/range.ts";
import type { Entry, RangeOptions, Store } from "../../store/store.ts";
import { dueRange, failedKey, failedRange, idOfDueKey, parseFailedKey } from "../keys/keyspace.ts";
import { subqueuesRange } from "../keys/limit-keys.ts";
import { readyOrder, readyRange, shardsOf } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeReady } from "../records/decode.ts";
import { readLetter } from "./dead-letter.ts";
import { longestRunningFirst, oldestWorkflowFirst } from "./in-progress.ts";
import { type IndexSlice, inTimeOrder, type Listing, positionIn, wrongCursor } from "./listing.ts";

/** Most queues whose failures are merged by time. */
const QUEUES_MAX = 100;

/** Clocks of workers may be ahead. */
const FUTURE_MS = 600_000;

const KEYS = { keysOnly: true };

type Slices = AsyncGenerator<IndexSlice, void>;

/** The orders that these indexes give. */
export type StateOrder =
  "ready" | "waiting" | "scheduled" | "running" | "workflows" | "failed" | "letters";

/** The indexes, by their orders. */
export const STATE_INDEXES: Readonly<Record<StateOrder, (listing: Listing) => Slices>> = {
  /** Waiting tasks by queue and shard, then as they are taken. */
  ready: (listing) => inKeyOrder(listing, readyRange(listing.queue), readyId),
  waiting: nextTakenFirst,
  /** What is due next first. */
  scheduled: (listing) =>
    inKeyOrder(listing, dueRange(INSTANT_MS_MAX), ({ key }) => idOfDueKey(key), KEYS),
  running: longestRunningFirst,
  workflows: oldestWorkflowFirst,
  failed: newestFailureFirst,
  /** Failed tasks by queue, the oldest failure first. The index knows no nodes and no parents. */
  letters: (listing) =>
    inKeyOrder(listing, failedRange(listing.queue), (entry) => {
      const letter = readLetter(entry);
      const ms = letter?.failedAt.getTime() ?? 0;
      const facts =
        letter && ({ ...letter, state: "failed", createdMs: ms, changedMs: ms } as const);
      return facts && listing.matches(facts) ? facts.id : undefined;
    }),
};

function readyId(entry: Entry): string | undefined {
  return readOr(entry, decodeReady)?.id;
}

/** A cursor is a key. */
async function* inKeyOrder(
  { store, cursor, limit }: Listing,
  range: KeyRange,
  idOf: (entry: Entry) => string | undefined,
  options: Pick<RangeOptions, "keysOnly"> = {},
): Slices {
  const isOurs = cursor === undefined || (typeof cursor === "string" && inRange(range, cursor));
  if (!isOurs) throw wrongCursor(cursor);
  const reader = new PageReader(store);
  for (let [after, most] = [cursor, Math.min(limit, RANGE_LIMIT_MAX)]; ; most = RANGE_LIMIT_MAX) {
    const start = after === undefined ? range.start : afterKey(after);
    const page = await reader.range({ ...range, start }, { ...options, limit: most });
    const { entries, more, revision } = page;
    const listed = entries.flatMap((entry) => {
      const id = idOf(entry);
      return id === undefined ? [] : [{ id, cursor: entry.key, entry }];
    });
    after = more ? entries.at(-1)?.key : undefined;
    yield { listed, cursor: after, revision, keys: entries.length };
  }
}

/**
 * In one queue, first the tasks without limits, from all shards in the order of taking; then those
 * with limits, subqueue by subqueue. A cursor is a position in that order, or a key in a subqueue.
 */
async function* nextTakenFirst(listing: Listing): Slices {
  const { store, queue, limit } = listing;
  if (queue === undefined) return yield* STATE_INDEXES.ready(listing);
  const subqueues = subqueuesRange(queue);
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
    const hasSubqueues = async () =>
      (await store.range(subqueues, { limit: 1, keysOnly: true })).entries.length > 0;
    cursor = last ? readyOrder(last.key) : (await hasSubqueues()) ? subqueues.start : undefined;
    yield { listed, cursor, revision: pages[0]?.revision ?? 0, keys: all.length };
  }
  yield* inKeyOrder({ ...listing, cursor }, subqueues, readyId);
}

/** With too many queues to merge, the order is that of `letters`, and a cursor is a key. */
async function* newestFailureFirst(listing: Listing): Slices {
  const { store, clock, queue, limit, cursor } = listing;
  const idOf = ({ key }: Entry) => parseFailedKey(key)?.id;
  const byQueue = (after?: string) =>
    inKeyOrder({ ...listing, cursor: after }, failedRange(), idOf, KEYS);
  if (cursor !== undefined && inRange(failedRange(), cursor)) return yield* byQueue(cursor);
  const revision = await currentRevision(store);
  const queues = queue === undefined ? await queuesIn(store, failedRange()) : [queue];
  if (queues.length > QUEUES_MAX) return yield* byQueue();
  for (let after = cursor; ; ) {
    const last = positionIn(after) ?? { ms: clock.now() + FUTURE_MS, id: "" };
    const found = await mapConcurrent(queues, (each) => {
      const rangeOf = (from: number, to: number) => ({
        start: failedKey(each, from, ""),
        end: to > last.ms ? failedKey(each, last.ms, last.id) : failedKey(each, to, ""),
      });
      return newestEntries(store, rangeOf, last.ms + 1, limit + 1);
    });
    const letters = found.flat().flatMap(({ key }) => parseFailedKey(key) ?? []);
    const positions = letters.map(({ id, at }) => ({ id, ms: at }));
    const all = inTimeOrder(positions, after, -1);
    const listed = all.slice(0, limit);
    after = all.length > limit ? listed.at(-1)?.cursor : undefined;
    yield { listed, cursor: after, revision, keys: letters.length };
  }
}

/** The queues that have entries in an index, found by skipping from one to the next. */
async function queuesIn(store: Store, index: KeyRange): Promise<string[]> {
  const firsts = await firstOfEach(store, index, QUEUES_MAX + 1);
  return firsts.flatMap(({ key }) => key.split("/")[1] ?? []);
}

const SPAN_MS_FIRST = 60_000;
const SPAN_FACTOR = 8;
const SPAN_PAGE = { limit: 500, keysOnly: true };

/**
 * The newest entries of an index by time, newest first: at least `limit`, if there are that many.
 * Stores read in ascending order only, so this reads periods backwards, and shorter ones where
 * there are many entries.
 */
async function newestEntries(
  store: Store,
  rangeOf: (sinceMs: number, untilMs: number) => KeyRange,
  untilMs: number,
  limit: number,
): Promise<Entry[]> {
  const found: Entry[] = [];
  let spanMs = SPAN_MS_FIRST;
  for (let until = untilMs; until > 0 && found.length < limit; ) {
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

async function lastEntries(store: Store, range: KeyRange, limit: number): Promise<Entry[]> {
  let last: Entry[] = [];
  for await (const { entries } of pagesOf(store, range, SPAN_PAGE)) {
    last = [...last, ...entries].slice(-limit);
  }
  return last;
}
