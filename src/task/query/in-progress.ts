/**
 * Lists running tasks, and workflows that have begun but not ended.
 *
 * No index has these by time. Running tasks are found in the *in-flight lists*, in which each
 * worker names the tasks that it has taken. A workflow in progress may also wait in a queue
 * (`ready/`) or be asleep (`due/`). These sources only give candidates, so each task is then read
 * and checked.
 *
 * If one call can read all candidates, they are sorted by time. Otherwise they come in the order in
 * which they are found, and the cursor says where the scan is: `held/{id}` within the in-flight
 * lists, and after that a key under `ready/` or `due/`.
 */
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, inRange, type KeyRange, overlap, pagesOf } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { PREFIX } from "../keys/families.ts";
import { dueRange, idOfDueKey, mayHaveSteps } from "../keys/keyspace.ts";
import { rareRange, readyRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { KEYS_READ_MAX } from "../read/read-tasks.ts";
import { listHeld, listRunning } from "../read/running-view.ts";
import { readOr, readTask, type StoredTask } from "../read/task-reader.ts";
import { hasSteps } from "../records/current.ts";
import { decodeDue, decodeReady } from "../records/decode.ts";
import { isFinal } from "../records/state.ts";
import {
  type IndexSlice,
  inTimeOrder,
  type Listed,
  type Listing,
  positionIn,
  unlessLarge,
} from "./listing.ts";

/** The prefix of a cursor that points into the in-flight lists. */
const IN_FLIGHT_CURSOR = PREFIX.held;
const ALL_DUE = dueRange(INSTANT_MS_MAX);
const PAGE_SIZE = 500;
/** The cost of reading a task, in keys. With `KEYS_READ_MAX`, a call reads up to 2,000 tasks. */
const READ_COST = 10;

type Slices = AsyncGenerator<IndexSlice, void>;

/**
 * Batches of tasks that may be wanted. `keys` counts the entries that were read to find a batch.
 */
type Candidates = AsyncGenerator<Pick<IndexSlice, "listed" | "keys"> & { cursor: string }, void>;

/** Lists running tasks, beginning with the one that has run longest. */
export async function* longestRunningFirst(listing: Listing): Slices {
  const { store, queue, cursor } = listing;
  const after = cursor?.startsWith(IN_FLIGHT_CURSOR) ? cursor : undefined;
  if (after === undefined) {
    const revision = await currentRevision(store);
    const { tasks, complete } = await listRunning(store, queue === undefined ? {} : { queue });
    const positions = tasks.map(({ id, takenAt }) => ({ id, ms: takenAt?.getTime() ?? 0 }));
    const listed = inTimeOrder(positions, cursor, 1);
    if (complete) return yield { listed, cursor: undefined, revision, keys: 0 };
  }
  yield* readWanted(
    listing,
    inFlightCandidates(store, after),
    ({ state }) => state?.state === "running",
  );
}

/** Whether a task is a top-level workflow that has begun and not ended. */
export function isOpenWorkflow({ spec, state }: StoredTask): boolean {
  return hasSteps(state) && !spec.parent && !isFinal(state.state);
}

/** Workflows in progress, the oldest first. */
export async function* oldestWorkflowFirst(listing: Listing): Slices {
  const { store, cursor } = listing;
  const after = /^(held|ready|due)\//.test(cursor ?? "") ? cursor : undefined;
  const slices = readWanted(listing, possibleWorkflows(store, after), isOpenWorkflow);
  if (after !== undefined) return yield* slices;
  // Only validates: this throws if the cursor belongs to another list.
  positionIn(cursor);
  const found: Listed[] = [];
  let keys = 0;
  for await (const slice of slices) {
    found.push(...slice.listed);
    keys += slice.keys;
    if (slice.cursor === undefined) {
      // All candidates have been read, so they can be sorted.
      const positions = found.map((each) => ({ ...each, ms: each.task?.spec.createdAt ?? 0 }));
      yield { ...slice, listed: inTimeOrder(positions, cursor, 1) };
    } else if (keys >= KEYS_READ_MAX) {
      // Too many to sort: yield those found so far, and then the rest as they come.
      yield { ...slice, listed: found, keys };
      yield* slices;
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
  const seen = new Set<string>();
  for await (const { listed, cursor, keys } of candidates) {
    const unseen = listed.filter(({ id }) => !seen.has(id) && seen.add(id));
    const read = await readBounded(store, unseen, async (each, store) => {
      const task = await readTask(store, each.id);
      return task && isWanted(task) ? [{ ...each, ...unlessLarge(task) }] : [];
    });
    const wanted = read.flat();
    onSkipped?.(keys - wanted.length);
    yield { listed: wanted, cursor, revision, keys: keys + READ_COST * (1 + unseen.length) };
  }
  yield { listed: [], cursor: undefined, revision, keys: 0 };
}

/** Candidates for workflows in progress, which are running, queued to continue, or asleep. */
async function* possibleWorkflows(store: Store, after = IN_FLIGHT_CURSOR): Candidates {
  if (after.startsWith(IN_FLIGHT_CURSOR)) yield* inFlightCandidates(store, after);
  if (!inRange(ALL_DUE, after)) yield* readyWithSteps(store, rangeAfter(readyRange(), after));
  yield* entriesIn(store, rangeAfter(ALL_DUE, after), (entry) =>
    // A due entry that contains a spec belongs to a task that has not begun, so it is left out.
    mayHaveSteps(entry.key) && !readOr(entry, decodeDue)?.spec ? idOfDueKey(entry.key) : undefined,
  );
}

async function* inFlightCandidates(store: Store, after = IN_FLIGHT_CURSOR): Candidates {
  const ids = (await listHeld(store)).filter((id) => IN_FLIGHT_CURSOR + id > after).sort();
  for (let at = 0; at < ids.length; at += PAGE_SIZE) {
    const listed = ids
      .slice(at, at + PAGE_SIZE)
      .map((id) => ({ id, cursor: IN_FLIGHT_CURSOR + id }));
    yield { listed, cursor: listed.at(-1)?.cursor ?? after, keys: listed.length };
  }
}

/**
 * The queued top-level tasks that have steps. A queue is divided into shards, and those of plain
 * tasks sort first. So this finds each queue by its first key, and jumps to `rareRange`, which
 * begins after those shards.
 */
async function* readyWithSteps(store: Store, { start, end }: KeyRange): Candidates {
  for (let from = start; ; ) {
    const [first] = (await store.range({ start: from, end }, { limit: 1, keysOnly: true })).entries;
    if (!first) return;
    const queue = first.key.split("/")[1] ?? "";
    const afterPlainShards = { ...readyRange(queue), start: rareRange(queue).start };
    const range = overlap({ start: from, end }, afterPlainShards);
    yield* entriesIn(store, range, (entry) => {
      const ready = readOr(entry, decodeReady);
      return hasSteps(ready) && !ready.parent ? ready.id : undefined;
    });
    from = range.end;
  }
}

/** Scans an index. `idOf` returns the task of an entry, or `undefined` to skip the entry. */
async function* entriesIn(
  store: Store,
  range: KeyRange,
  idOf: (entry: Entry) => string | undefined,
): Candidates {
  for await (const { entries } of pagesOf(new PageReader(store), range, { limit: PAGE_SIZE })) {
    const listed = entries.flatMap((entry) => {
      const id = idOf(entry);
      return id === undefined ? [] : [{ id, cursor: entry.key }];
    });
    yield { listed, cursor: entries.at(-1)?.key ?? range.start, keys: entries.length };
  }
}

function rangeAfter(range: KeyRange, after: string): KeyRange {
  return inRange(range, after) ? { ...range, start: afterKey(after) } : range;
}
