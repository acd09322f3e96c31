/**
 * Lists tasks in the order of their ids, which is the default order of `app.tasks.list`.
 *
 * Normally this scans the keys under `task/` and yields the tasks in slices, to which the caller
 * (`query.ts`) applies the filter. A filter by state allows two cheaper ways:
 *
 * - If only running or pending tasks are wanted, their ids come from the queues and from the
 *   workers' lists of running tasks ({@link runningOrPendingIds}).
 * - If tasks turn out to be large, the scan reads each task's state first, and its spec only if
 *   that state is wanted.
 */
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { afterTask, TASK_KEYS_MAX, taskKey, tasksRange } from "../keys/keyspace.ts";
import { requireId } from "../keys/names.ts";
import { readyRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { costOf, readTaskKeys, readTasks, type TasksRead } from "../read/read-tasks.ts";
import { listInFlightIds } from "../read/running-view.ts";
import { joinTask, readOr } from "../read/task-reader.ts";
import { decodeReady } from "../records/decode.ts";
import { CandidateReader, candidatesOf } from "./candidates.ts";
import type { Listing, Slices } from "./listing.ts";

/** If more tasks than this are pending, a scan of all tasks finds enough of them for a page. */
const PENDING_MAX = 1_000;

/** All tasks with the prefix; a cursor is an id. */
export async function* byId(listing: Listing): Slices {
  const { store, prefix, limit, cursor } = listing;
  const { start, end } = tasksRange(prefix);
  const from = { start: cursor === undefined ? start : afterTask(requireId(cursor)), end };
  const active = await runningOrPendingIds(listing, from);
  if (active) {
    const listed = active.ids.map((id) => ({ id, cursor: id }));
    yield { listed, cursor: undefined, revision: active.revision, keys: 0 };
    return;
  }
  const reader = new PageReader(store);
  // Most tasks have two or three keys, and usually all of them match.
  const keyLimits = [Math.min(RANGE_LIMIT_MAX, TASK_KEYS_MAX + 3 * limit)];
  // With a filter by state, begin with a short read, which shows whether tasks are large.
  if (listing.states) keyLimits.unshift(TASK_KEYS_MAX);
  const candidates = new CandidateReader(listing);
  for (let range: KeyRange | undefined = from; range;) {
    if (candidates.readsStatesFirst) return yield* byState(listing, range, candidates);
    const read: TasksRead = await readTasks(reader, range, keyLimits.shift());
    candidates.weigh(read);
    const { groups, revision, rest } = read;
    const keys = costOf(read);
    const listed = groups.flatMap(({ id, entries }) => {
      const task = joinTask(entries, revision);
      return task ? [{ id, cursor: id, task }] : [];
    });
    const last = groups.at(-1)?.id;
    // A page with only keys that other programs wrote has no task id to use as a cursor, so it is
    // not yielded unless it is the last.
    if (!rest || last !== undefined) yield { listed, cursor: rest && last, revision, keys };
    range = rest;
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
      if (task.createdAt === undefined) onSkipped?.(1);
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
  const revision = await currentRevision(store);
  const ids = new Set<string>();
  // Read the queues first: a task that a worker takes between the two reads is then found by the
  // second one, among the running tasks.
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
