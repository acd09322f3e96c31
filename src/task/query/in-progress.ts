/**
 * Lists running tasks, and workflows that have begun but not ended.
 *
 * No index has these by time. Running tasks are found in the in-flight lists, in which each worker
 * names the tasks that it has taken. A workflow in progress may also wait in a queue (`ready/`) or
 * be asleep (`due/`). These sources only give candidates, so each task is then read and checked.
 *
 * If one call can read all candidates, they are sorted by time, and the cursor is `{ms}/{id}`.
 * Otherwise they come in the order in which they are found, and the cursor says where the scan is:
 * `held/{id}` within the in-flight lists, and after that a key under `ready/` or `due/`.
 */
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { PastStore } from "../../store/past-store.ts";
import { afterKey, inRange, type KeyRange, overlap, pagesOf } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { PREFIX } from "../keys/families.ts";
import { dueRange, mayHaveSteps } from "../keys/keyspace.ts";
import { readyRange, upperShardsRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { KEYS_READ_MAX } from "../read/read-tasks.ts";
import { listInFlightIds, listRunning } from "../read/running-view.ts";
import { readOr, readTask, type StoredTask } from "../read/task-reader.ts";
import { hasSteps } from "../records/current.ts";
import { decodeDue, decodeReady } from "../records/decode.ts";
import { isFinal } from "../records/state.ts";
import { tasksInQueue } from "./lanes.ts";
import {
  type CollectedIds,
  inTimeOrder,
  type Listed,
  type Listing,
  listedAt,
  positionIn,
  type Slices,
  unlessLarge,
} from "./listing.ts";
import { dueId, scheduledIds } from "./scheduled.ts";

/** The prefix of a cursor into the in-flight lists. It does not refer to keys under `held/`. */
const IN_FLIGHT_CURSOR = PREFIX.held;
const ALL_DUE = dueRange(INSTANT_MS_MAX);
const PAGE_SIZE = 500;
/** The cost of reading a task, in keys. With `KEYS_READ_MAX`, a call reads up to 2,000 tasks. */
const READ_COST = 10;

/** Batches of tasks that may be wanted. `keys` counts the entries that were read for a batch. */
type Candidates = AsyncGenerator<{ listed: readonly Listed[]; cursor: string; keys: number }, void>;

/** Lists running tasks, beginning with the one that has run longest. */
export async function* longestRunningFirst(listing: Listing): Slices {
  const { store, queue, queues, cursor } = listing;
  const scanCursor = cursor?.startsWith(IN_FLIGHT_CURSOR) ? cursor : undefined;
  if (scanCursor === undefined) {
    const revision = await currentRevision(store);
    const { tasks, complete } = await listRunning(store, queue === undefined ? {} : { queue });
    const wanted = tasks.filter((task) => queues?.includes(task.queue) ?? true);
    const positions = wanted.map(({ id, takenAt }) => ({ id, ms: takenAt?.getTime() ?? 0 }));
    const listed = inTimeOrder(positions, cursor, 1);
    if (complete) {
      yield { listed, cursor: undefined, revision, keys: 0 };
      return;
    }
  }
  const isRunning = ({ state }: StoredTask) => state?.state === "running";
  yield* readWanted(listing, inFlightCandidates(listing, scanCursor), isRunning);
}

/** Whether a task is a top-level workflow that has begun and not ended. */
export function isOpenWorkflow({ spec, state }: StoredTask): boolean {
  return hasSteps(state) && !spec.parent && !isFinal(state.state);
}

/** Workflows in progress, the oldest first. */
export function oldestWorkflowFirst(listing: Listing): Slices {
  const { cursor } = listing;
  const scanCursor = /^(held|ready|due)\//.test(cursor ?? "") ? cursor : undefined;
  const candidates = possibleWorkflows({ ...listing, roots: true }, scanCursor);
  const slices = readWanted(listing, candidates, isOpenWorkflow);
  return scanCursor === undefined ? sortedIfFew(slices, cursor) : slices;
}

/** The possible workflows in progress, read at one revision, so that none moves out of sight. */
export async function collectWorkflows(listing: Listing): Promise<CollectedIds | undefined> {
  const revision = await currentRevision(listing.store);
  const store = new PastStore(listing.store, async () => revision);
  try {
    const ids = new Set<string>();
    for await (const { listed } of possibleWorkflows({ ...listing, store })) {
      for (const { id } of listed) ids.add(id);
    }
    return { ids: [...ids].sort(), revision };
  } catch (error) {
    if (error instanceof HistoryLostError) return undefined;
    throw error;
  }
}

/** Collects the slices and sorts their tasks by age. If they are too many, passes them on. */
async function* sortedIfFew(slices: Slices, timeCursor: string | undefined): Slices {
  // This throws if the cursor belongs to another list.
  positionIn(timeCursor);
  const collected: Listed[] = [];
  let keys = 0;
  for await (const slice of slices) {
    const hasGivenUp = keys >= KEYS_READ_MAX;
    if (hasGivenUp) {
      yield slice;
      continue;
    }
    collected.push(...slice.listed);
    keys += slice.keys;
    if (slice.cursor === undefined) {
      const positions = collected.map((each) => ({ ...each, ms: each.task?.spec.createdAt ?? 0 }));
      yield { ...slice, listed: inTimeOrder(positions, timeCursor, 1) };
    } else if (keys >= KEYS_READ_MAX) {
      yield { ...slice, listed: collected, keys };
    }
  }
}

/** Reads each candidate once, and yields those for which `isWanted` holds. */
async function* readWanted(
  { store, onSkipped }: Listing,
  candidates: Candidates,
  isWanted: (task: StoredTask) => boolean,
): Slices {
  const revision = await currentRevision(store);
  const readIds = new Set<string>();
  for await (const { listed, cursor, keys } of candidates) {
    const unread = listed.filter(({ id }) => !readIds.has(id) && readIds.add(id));
    const read = await readBounded(store, unread, async (each, store) => {
      const task = await readTask(store, each.id);
      return task && isWanted(task) ? [{ ...each, ...unlessLarge(task) }] : [];
    });
    const wanted = read.flat();
    onSkipped?.(keys - wanted.length);
    yield { listed: wanted, cursor, revision, keys: keys + READ_COST * (1 + unread.length) };
  }
  yield { listed: [], cursor: undefined, revision, keys: 0 };
}

/** Candidates for workflows in progress, which are running, queued to continue, or asleep. */
async function* possibleWorkflows(listing: Listing, after = IN_FLIGHT_CURSOR): Candidates {
  if (after.startsWith(IN_FLIGHT_CURSOR)) yield* inFlightCandidates(listing, after);
  if (!inRange(ALL_DUE, after)) yield* readyWithSteps(listing, rangeAfter(readyRange(), after));
  const ids = await scheduledIds(listing);
  if (ids?.size === 0) return;
  yield* entriesIn(listing.store, rangeAfter(ALL_DUE, after), (entry) => {
    // A workflow's key has a marker (`compat-levels.ts`). If the entry has a copy of the spec, its
    // task has not begun yet, and so cannot be asleep.
    const mayBeAsleep = mayHaveSteps(entry.key) && !readOr(entry, decodeDue)?.spec;
    return mayBeAsleep ? dueId(listing, entry, ids) : undefined;
  });
}

async function* inFlightCandidates(
  { store, queues }: Listing,
  after = IN_FLIGHT_CURSOR,
): Candidates {
  const inFlight = await listInFlightIds(store, queues);
  const ids = inFlight.filter((id) => IN_FLIGHT_CURSOR + id > after).sort();
  for (let at = 0; at < ids.length; at += PAGE_SIZE) {
    const listed = ids
      .slice(at, at + PAGE_SIZE)
      .map((id) => ({ id, cursor: IN_FLIGHT_CURSOR + id }));
    yield { listed, cursor: listed.at(-1)?.cursor ?? after, keys: listed.length };
  }
}

/**
 * The queued tasks that have steps. These have shards of their own, after those of plain tasks.
 * So this finds each queue by its first key, and jumps over the plain shards.
 */
async function* readyWithSteps(listing: Listing, { start, end }: KeyRange): Candidates {
  const { store, queues } = listing;
  for (let from = start; ;) {
    const [first] = (await store.range({ start: from, end }, { limit: 1, keysOnly: true })).entries;
    if (!first) return;
    const queue = first.key.split("/")[1] ?? "";
    const afterPlainShards = { ...readyRange(queue), start: upperShardsRange(queue).start };
    const range = overlap({ start: from, end }, afterPlainShards);
    from = range.end;
    if (queues && !queues.includes(queue)) continue;
    yield* entriesIn(store, range, (entry) =>
      hasSteps(readOr(entry, decodeReady)) ? tasksInQueue(listing, entry)[0]?.id : undefined,
    );
  }
}

/** Scans an index. `idOf` returns the task of an entry, or `undefined` to skip the entry. */
async function* entriesIn(
  store: Store,
  range: KeyRange,
  idOf: (entry: Entry) => string | undefined,
): Candidates {
  for await (const { entries } of pagesOf(new PageReader(store), range, { limit: PAGE_SIZE })) {
    const listed = listedAt(entries, idOf).map(({ id, cursor }) => ({ id, cursor }));
    yield { listed, cursor: entries.at(-1)?.key ?? range.start, keys: entries.length };
  }
}

function rangeAfter(range: KeyRange, after: string): KeyRange {
  return inRange(range, after) ? { ...range, start: afterKey(after) } : range;
}
