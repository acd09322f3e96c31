/**
 * Lists tasks in the order of their ids, in a store without the index of tasks. Normally this scans
 * them. A filter by state allows two cheaper ways:
 *
 * - If only running or pending tasks are wanted, their ids come from the queues and from the
 *   workers' lists of running tasks ({@link runningOrPendingIds}).
 * - If tasks turn out to be large, the scan reads each task's state first, and its spec only if
 *   that state is wanted.
 */
import { PageReader } from "../../../store/page-reader.ts";
import { inRange, type KeyRange } from "../../../store/range.ts";
import type { Revision } from "../../../store/store.ts";
import { TASK_KEYS_MAX, taskKey } from "../../keys/keyspace.ts";
import { readyRange } from "../../keys/ready-keys.ts";
import { atOneMoment, type MomentStore } from "../../read/one-moment.ts";
import { readTaskKeys, type TasksRead } from "../../read/read-tasks.ts";
import { listInFlightIds } from "../../read/running-view.ts";
import { readOr } from "../../read/task-reader.ts";
import { decodeReady } from "../../records/decode.ts";
import { keysForPage, rangeAfterCursor, scanById } from "../by-id.ts";
import type { Listing, Slices } from "../listing.ts";
import { CandidateReader, candidatesOf } from "./candidates.ts";

/** If more tasks than this are pending, a scan of all tasks finds enough of them for a page. */
const PENDING_MAX = 1_000;

/** All tasks with the prefix; a cursor is an id. */
export async function* unindexedById(listing: Listing): Slices {
  if (!listing.states) return yield* scanById(listing);
  const active = await runningOrPendingIds(listing, rangeAfterCursor(listing));
  if (active) {
    const listed = active.ids.map((id) => ({ id, cursor: id }));
    yield { listed, cursor: undefined, revision: active.revision, keys: 0 };
    return;
  }
  const candidates = new CandidateReader(listing);
  // A short first read shows whether tasks are large.
  for await (const slice of scanById(listing, [TASK_KEYS_MAX, keysForPage(listing)])) {
    const { rest } = slice.read;
    candidates.weigh(slice.read);
    yield slice;
    if (rest && candidates.readsStatesFirst) return yield* byState(listing, rest, candidates);
  }
}

/** Scans only keys and states, and reads the other records only of tasks in a wanted state. */
async function* byState(
  { store, onSkipped }: Listing,
  from: KeyRange,
  candidates: CandidateReader,
): Slices {
  const reader = new PageReader(store);
  for (let range: KeyRange | undefined = from; range;) {
    const read: TasksRead = await readTaskKeys(reader, range);
    const { revision, rest, groups } = read;
    for await (const task of candidates.check(candidatesOf(read))) {
      const { id, match, entries, cost } = task;
      if (!match) onSkipped?.(1);
      const listed = match ? [{ id, cursor: id, ...match }] : [];
      const isLast = !rest && id === groups.at(-1)?.id;
      yield { listed, cursor: isLast ? undefined : id, revision, keys: entries.length + cost };
    }
    if (!rest) yield { listed: [], cursor: undefined, revision, keys: 0 };
    range = rest;
  }
}

/**
 * A shortcut that avoids reading a million tasks to find the three that are running. Returns the
 * ids in the range that may be in the wanted states. Returns `undefined` unless only running or
 * pending tasks are wanted, or if too many are pending. Tasks change state meanwhile, so the caller
 * has to check each one.
 */
export async function runningOrPendingIds(
  { store, states }: Listing,
  range: KeyRange,
): Promise<{ readonly ids: readonly string[]; readonly revision: Revision } | undefined> {
  if (!states?.every((state) => state === "running" || state === "pending")) return undefined;
  return atOneMoment(store, (moment) => idsInStates(moment, states, range));
}

async function idsInStates(store: MomentStore, states: readonly string[], range: KeyRange) {
  const { revision } = store;
  const ids = new Set<string>();
  if (states.includes("pending")) {
    const reader = new PageReader(store);
    if ((await reader.range(readyRange(), { limit: PENDING_MAX, keysOnly: true })).more)
      return undefined;
    const page = await reader.range(readyRange(), { limit: PENDING_MAX });
    if (page.more) return undefined;
    for (const entry of page.entries) {
      const ready = readOr(entry, decodeReady);
      if (ready) ids.add(ready.id);
    }
  }
  if (states.includes("running")) for (const id of await listInFlightIds(store)) ids.add(id);
  // Sort by store key, as the scan does. That order can differ from the order of the bare ids.
  const keyOf = (id: string) => taskKey(id, "spec");
  const idsInRange = [...ids].filter((id) => inRange(range, keyOf(id)));
  return { ids: idsInRange.sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)), revision };
}
