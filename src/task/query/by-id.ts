/** Lists tasks in the order of their ids. */
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { afterTask, TASK_KEYS_MAX, taskKey, tasksRange } from "../keys/keyspace.ts";
import { requireId } from "../keys/names.ts";
import { readyRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { costOf, readTasks, type TasksRead } from "../read/read-tasks.ts";
import { listHeld } from "../read/running-view.ts";
import { joinTask, readOr } from "../read/task-reader.ts";
import { decodeReady } from "../records/decode.ts";
import type { IndexSlice, Listing } from "./listing.ts";

/** If more tasks than this are pending, a scan of all tasks finds enough of them for a page. */
const WAITING_MAX = 1_000;

/** All tasks with the prefix; a cursor is an id. */
export async function* byId(listing: Listing): AsyncGenerator<IndexSlice, void> {
  const { store, prefix, limit, cursor } = listing;
  const { start, end } = tasksRange(prefix);
  const from = { start: cursor === undefined ? start : afterTask(requireId(cursor)), end };
  const rare = await rareTasks(listing, from);
  if (rare) {
    const listed = rare.ids.map((id) => ({ id, cursor: id }));
    yield { listed, cursor: undefined, revision: rare.revision, keys: 0 };
    return;
  }
  const reader = new PageReader(store);
  // Most tasks have two or three keys, and usually all of them match.
  let most = Math.min(RANGE_LIMIT_MAX, TASK_KEYS_MAX + 3 * limit);
  for (let range: KeyRange | undefined = from; range; most = RANGE_LIMIT_MAX) {
    const read: TasksRead = await readTasks(reader, range, most);
    const { groups, revision, rest } = read;
    const keys = costOf(read);
    const listed = groups.flatMap(({ id, entries }) => {
      const task = joinTask(entries, revision);
      return task ? [{ id, cursor: id, task }] : [];
    });
    const last = groups.at(-1)?.id;
    // A page that has only keys written by other programs has no task id to use as a cursor.
    if (!rest || last !== undefined) yield { listed, cursor: rest && last, revision, keys };
    range = rest;
  }
}

/**
 * A shortcut that avoids reading a million tasks to find the three that are running. Returns the
 * ids in the range that may be in the wanted states. Returns `undefined` unless only running or
 * pending tasks are wanted, or if too many are pending. Tasks change state meanwhile, so the caller
 * has to check each one.
 */
export async function rareTasks(
  { store, states }: Listing,
  range: KeyRange,
): Promise<{ readonly ids: readonly string[]; readonly revision: Revision } | undefined> {
  if (!states?.every((state) => state === "running" || state === "pending")) return undefined;
  const revision = await currentRevision(store);
  const ids = new Set<string>();
  // Ready tasks first: whatever is taken between the two reads is found by the second one.
  if (states.includes("pending")) {
    const page = await new PageReader(store).range(readyRange(), { limit: WAITING_MAX });
    if (page.more) return undefined;
    for (const entry of page.entries) {
      const ready = readOr(entry, decodeReady);
      if (ready) ids.add(ready.id);
    }
  }
  if (states.includes("running")) for (const id of await listHeld(store)) ids.add(id);
  // Lists are sorted by key, not by id.
  const keyOf = (id: string) => taskKey(id, "spec");
  const own = [...ids].filter((id) => inRange(range, keyOf(id)));
  return { ids: own.sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)), revision };
}
