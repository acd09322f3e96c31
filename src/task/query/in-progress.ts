/**
 * Lists running tasks and workflows in progress. No index has them by time, so they are sorted only
 * if one call can read them all. Otherwise they come in the order in which they are found, and the
 * cursor is `held/{id}`, a ready key or a due key.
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

const HELD = PREFIX.held;
const DUE = dueRange(INSTANT_MS_MAX);
const PAGE = 500;
/** The cost of reading a task, in keys. With `KEYS_READ_MAX`, a call reads up to 2,000 tasks. */
const READ_COST = 10;

type Slices = AsyncGenerator<IndexSlice, void>;

/** Tasks that may be wanted, out of `keys` entries. */
type Candidates = AsyncGenerator<Pick<IndexSlice, "listed" | "keys"> & { cursor: string }, void>;

/** Running tasks, the longest first. */
export async function* longestRunningFirst(listing: Listing): Slices {
  const { store, queue, cursor } = listing;
  const after = cursor?.startsWith(HELD) ? cursor : undefined;
  if (after === undefined) {
    const revision = await currentRevision(store);
    const { tasks, complete } = await listRunning(store, queue === undefined ? {} : { queue });
    const positions = tasks.map(({ id, takenAt }) => ({ id, ms: takenAt?.getTime() ?? 0 }));
    const listed = inTimeOrder(positions, cursor, 1);
    if (complete) return yield { listed, cursor: undefined, revision, keys: 0 };
  }
  yield* readWanted(listing, inFlight(store, after), ({ state }) => state?.state === "running");
}

/** Whether a task is a top-level workflow that has begun and not ended. */
export function isOpenWorkflow({ spec, state }: StoredTask): boolean {
  return hasSteps(state) && !spec.parent && !isFinal(state.state);
}

/** Workflows in progress, the oldest first. */
export async function* oldestWorkflowFirst(listing: Listing): Slices {
  const { store, cursor } = listing;
  const after = /^(held|ready|due)\//.test(cursor ?? "") ? cursor : undefined;
  const parts = readWanted(listing, possibleWorkflows(store, after), isOpenWorkflow);
  if (after !== undefined) return yield* parts;
  // Throws for the cursor of another list.
  positionIn(cursor);
  const found: Listed[] = [];
  let keys = 0;
  for await (const part of parts) {
    found.push(...part.listed);
    keys += part.keys;
    if (part.cursor === undefined) {
      const positions = found.map((each) => ({ ...each, ms: each.task?.spec.createdAt ?? 0 }));
      yield { ...part, listed: inTimeOrder(positions, cursor, 1) };
    } else if (keys >= KEYS_READ_MAX) {
      yield { ...part, listed: found, keys };
      yield* parts;
    }
  }
}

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

/** A workflow in progress runs, is ready to continue, or sleeps with a due entry. */
async function* possibleWorkflows(store: Store, after = HELD): Candidates {
  if (after.startsWith(HELD)) yield* inFlight(store, after);
  if (!inRange(DUE, after)) yield* readyWithSteps(store, restOf(readyRange(), after));
  yield* entriesIn(store, restOf(DUE, after), (entry) =>
    // The entry of a task that has not begun contains its spec.
    mayHaveSteps(entry.key) && !readOr(entry, decodeDue)?.spec ? idOfDueKey(entry.key) : undefined,
  );
}

async function* inFlight(store: Store, after = HELD): Candidates {
  const ids = (await listHeld(store)).filter((id) => HELD + id > after).sort();
  for (let at = 0; at < ids.length; at += PAGE) {
    const listed = ids.slice(at, at + PAGE).map((id) => ({ id, cursor: HELD + id }));
    yield { listed, cursor: listed.at(-1)?.cursor ?? after, keys: listed.length };
  }
}

/** Skips the shards of plain tasks, which come first in each queue. */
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

async function* entriesIn(
  store: Store,
  range: KeyRange,
  idOf: (entry: Entry) => string | undefined,
): Candidates {
  for await (const { entries } of pagesOf(new PageReader(store), range, { limit: PAGE })) {
    const listed = entries.flatMap((entry) => {
      const id = idOf(entry);
      return id === undefined ? [] : [{ id, cursor: entry.key }];
    });
    yield { listed, cursor: entries.at(-1)?.key ?? range.start, keys: entries.length };
  }
}

function restOf(range: KeyRange, after: string): KeyRange {
  return inRange(range, after) ? { ...range, start: afterKey(after) } : range;
}
