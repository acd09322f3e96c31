/**
 * The tasks in one state, each state by an index of its own, so that a page costs the same however
 * many tasks there are.
 */

import { inLanes } from "../../base/async/lanes.ts";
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
import type { Entry, Store } from "../../store/store.ts";
import {
  dueRange,
  failedRange,
  idOfDueKey,
  mayHaveSteps,
  parseFailedKey,
} from "../keys/keyspace.ts";
import { linesRange } from "../keys/limit-keys.ts";
import { rareRange, readyOrder, readyRange, shardsOf } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { listHeld, listRunning } from "../read/running-view.ts";
import { readOr, readTask } from "../read/task-reader.ts";
import { decodeDue, decodeReady } from "../records/decode.ts";
import { isFinal } from "../records/state.ts";
import { readLetter } from "./dead-letter.ts";
import { type IndexPart, inTimeOrder, type Listing, placeIn, wrongCursor } from "./listing.ts";

const QUEUES_MAX = 100;
/** Most workflows that are read for a page. */
const WORKFLOWS_MAX = 1_000;
/**
 * Most scheduled tasks among which they are sought, the next ones first: the Beat looks after a
 * workflow that sleeps without a time at least once an hour.
 */
const DUE_READS_MAX = 10_000;
const DUE_PAGE = 1_000;

/** Clocks of workers may be ahead. */
const FUTURE_MS = 600_000;

type Parts = AsyncGenerator<IndexPart, void>;

/** The orders that these indexes give. */
export type StateOrder =
  "ready" | "waiting" | "scheduled" | "running" | "workflows" | "failed" | "letters";

/** The indexes, by their orders. */
export const STATE_INDEXES: Readonly<Record<StateOrder, (listing: Listing) => Parts>> = {
  /** Waiting tasks by queue and shard, then as they are taken. */
  ready: (listing) => inKeyOrder(listing, readyRange(listing.queue), readyId),
  waiting: nextTakenFirst,
  /** What is due next first. */
  scheduled: (listing) =>
    inKeyOrder(listing, dueRange(INSTANT_MS_MAX), ({ key }) => idOfDueKey(key)),
  running: longestRunningFirst,
  workflows: oldestWorkflowFirst,
  failed: newestFailureFirst,
  /** Failed tasks by queue, the oldest failure first. The index applies all filters but `agent`. */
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
): Parts {
  const isOurs = cursor === undefined || (typeof cursor === "string" && inRange(range, cursor));
  if (!isOurs) throw wrongCursor(cursor);
  const reader = new PageReader(store);
  for (let [after, most] = [cursor, Math.min(limit, RANGE_LIMIT_MAX)]; ; most = RANGE_LIMIT_MAX) {
    const start = after === undefined ? range.start : afterKey(after);
    const { entries, more, revision } = await reader.range({ ...range, start }, { limit: most });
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
 * with limits, line by line. A cursor is a place in that order, or a key in a line.
 */
async function* nextTakenFirst(listing: Listing): Parts {
  const { store, queue, limit } = listing;
  if (queue === undefined) return yield* STATE_INDEXES.ready(listing);
  const lines = linesRange(queue);
  let { cursor } = listing;
  while (cursor === undefined || !inRange(lines, cursor)) {
    const pages = await inLanes(shardsOf(queue), ({ prefix }) => {
      const start = cursor === undefined ? prefix : afterKey(prefix + cursor);
      return new PageReader(store).range({ start, end: prefixEnd(prefix) }, { limit: limit + 1 });
    });
    const all = pages.flatMap(({ entries }) => entries);
    const first = all
      .sort((a, b) => (readyOrder(a.key) < readyOrder(b.key) ? -1 : 1))
      .slice(0, limit);
    const listed = first.flatMap((entry) => {
      const id = readyId(entry);
      return id === undefined ? [] : [{ id, cursor: readyOrder(entry.key) }];
    });
    const last = all.length > limit ? first.at(-1) : undefined;
    const hasLines = async () => (await store.range(lines, { limit: 1 })).entries.length > 0;
    cursor = last ? readyOrder(last.key) : (await hasLines()) ? lines.start : undefined;
    yield { listed, cursor, revision: pages[0]?.revision ?? 0, keys: all.length };
  }
  yield* inKeyOrder({ ...listing, cursor }, lines, readyId);
}

async function* newestFailureFirst({ store, clock, queue, limit, cursor }: Listing): Parts {
  const revision = await currentRevision(store);
  const queues = queue === undefined ? await queuesIn(store, failedRange()) : [queue];
  for (let after = cursor; ; ) {
    const until = (placeIn(after)?.ms ?? clock.now() + FUTURE_MS) + 1;
    const found = await inLanes(queues, (each) => {
      const keyAt = (ms: number) => `${failedRange(each).start}${String(ms).padStart(13, "0")}/`;
      const rangeOf = (from: number, to: number) => ({ start: keyAt(from), end: keyAt(to) });
      return newestEntries(store, rangeOf, until, limit + 1);
    });
    const letters = found.flat().flatMap(({ key }) => parseFailedKey(key) ?? []);
    const all = inTimeOrder(
      letters.map(({ id, at }) => ({ id, ms: at })),
      after,
      -1,
    );
    const listed = all.slice(0, limit);
    after = all.length > limit ? listed.at(-1)?.cursor : undefined;
    yield { listed, cursor: after, revision, keys: letters.length };
  }
}

async function* longestRunningFirst({ store, queue, cursor }: Listing): Parts {
  const revision = await currentRevision(store);
  const { tasks, complete } = await listRunning(store, queue === undefined ? {} : { queue });
  const places = tasks.map(({ id, takenAt }) => ({ id, ms: takenAt?.getTime() ?? 0 }));
  const listed = inTimeOrder(places, cursor, 1);
  yield { listed, cursor: undefined, revision, keys: 0, partial: !complete };
}

/** Workflows in progress. Steps that have steps are found through their tasks. */
async function* oldestWorkflowFirst({ store, cursor }: Listing): Parts {
  const revision = await currentRevision(store);
  const { ids, complete } = await openWorkflows(store);
  const tasks = await inLanes(ids.slice(0, WORKFLOWS_MAX), (id) => readTask(store, id));
  const places = tasks.flatMap((task) => {
    if (task?.state?.steps !== 1 || task.spec.parent || isFinal(task.state.state)) return [];
    return [{ id: task.id, ms: task.spec.createdAt, task }];
  });
  const partial = !complete || ids.length > WORKFLOWS_MAX;
  yield { listed: inTimeOrder(places, cursor, 1), cursor: undefined, revision, keys: 0, partial };
}

/** The ids of tasks that may have open steps: those that sleep, run, or are about to go on. */
async function openWorkflows(
  store: Store,
): Promise<{ readonly ids: readonly string[]; readonly complete: boolean }> {
  const ids = new Set(await listHeld(store));
  const due = pagesOf(new PageReader(store), dueRange(INSTANT_MS_MAX), { limit: DUE_PAGE });
  let [looked, complete] = [0, false];
  for await (const { entries, more } of due) {
    for (const entry of entries) {
      // What has not begun brings its spec.
      if (!mayHaveSteps(entry.key) || readOr(entry, decodeDue)?.spec) continue;
      ids.add(idOfDueKey(entry.key) ?? "");
    }
    looked += entries.length;
    complete = !more;
    if (looked >= DUE_READS_MAX) break;
  }
  const waiting = await inLanes(await queuesIn(store, readyRange()), (queue) =>
    store.range(rareRange(queue), { limit: DUE_PAGE }),
  );
  for (const entry of waiting.flatMap(({ entries }) => entries)) {
    const { id = "", parent } = readOr(entry, decodeReady) ?? {};
    if (!parent) ids.add(id);
  }
  return { ids: [...ids].filter((id) => id !== ""), complete };
}

/** The queues that have entries in an index, found by skipping from one to the next. */
async function queuesIn(store: Store, index: KeyRange): Promise<string[]> {
  const firsts = await firstOfEach(store, index, QUEUES_MAX);
  return firsts.flatMap(({ key }) => key.split("/")[1] ?? []);
}

const SPAN_MS_FIRST = 60_000;
const SPAN_FACTOR = 8;
const SPAN_KEYS_MAX = 500;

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
    const { entries, more } = await store.range(rangeOf(since, until), { limit: SPAN_KEYS_MAX });
    if (more && spanMs > 1) {
      spanMs = Math.ceil(spanMs / SPAN_FACTOR);
      continue;
    }
    found.push(...entries.toReversed());
    until = since;
    spanMs *= SPAN_FACTOR;
  }
  return found;
}
