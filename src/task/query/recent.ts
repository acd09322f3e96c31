/**
 * Lists tasks by their last change of state, the newest first, from the index of tasks. A pending
 * task counts from its position in the queue. Ties are sorted by id, and a cursor is `{ms}/{id}`.
 *
 * This merges the lanes, each of which is sorted by time. The *horizon* is the time after which all
 * of them have been read. Each round moves it back, and yields the tasks that it has passed.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, type KeyRange } from "../../store/range.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { LANE_MS_MAX, laneRange, parseByKey } from "../keys/lane-keys.ts";
import { readTaskKeys } from "../read/read-tasks.ts";
import { listRunning } from "../read/running-view.ts";
import { SHARED_SPAN_MS } from "../records/entry-records.ts";
import { scanById } from "./by-id.ts";
import { listedMs, type OpenIndex, tasksInLane } from "./lanes.ts";
import {
  inTimeOrder,
  type Listed,
  type Listing,
  positionIn,
  type Slices,
  type TimePosition,
  unlessLarge,
} from "./listing.ts";
import { NewestPending } from "./newest-pending.ts";

/** The horizon once everything has been read. */
const BEFORE_ALL = -1;
const FIRST_READ = 8;
const READS_AT_ONCE = 64;
/** The tasks with a prefix are read and sorted, if so many reads reach all their keys. */
const PREFIX_READS_MAX = 4;

/** A lane while it is read. All its tasks after `horizon` have been found. */
interface OpenLane {
  readonly reader: PageReader;
  range: KeyRange;
  limit: number;
  horizon: number;
}

/** The tasks that may match, the newest change first. */
export async function* recentFirst(listing: Listing, index: OpenIndex): Slices {
  const { cursor, sinceMs } = listing;
  const { store, revision } = index;
  const untilMs = positionIn(cursor)?.ms ?? LANE_MS_MAX;
  if (await hasFewWithPrefix(listing)) return yield* sortedWithPrefix(listing, revision);
  const lanes: OpenLane[] = index.lanes.map((lane) => ({
    reader: new PageReader(store),
    // A shared entry has the time of its last task.
    range: laneRange(lane, sinceMs, untilMs + SHARED_SPAN_MS),
    limit: FIRST_READ,
    horizon: LANE_MS_MAX,
  }));
  const pending = new NewestPending(listing, index);
  let found = await runningTasks(listing, index);
  let wanted = listing.limit;
  for (let horizon = untilMs; horizon !== BEFORE_ALL;) {
    const behind = lanes.filter((lane) => lane.horizon >= horizon);
    const read = await mapConcurrent(behind, (lane) => readOn(listing, lane), READS_AT_ONCE);
    found = found.concat(...read.map(({ tasks }) => tasks));
    const ofLanes = lanes.reduce((newest, lane) => Math.max(newest, lane.horizon), BEFORE_ALL);
    if (ofLanes >= horizon) continue;
    // Pending tasks are read only as far back as a page needs them.
    const times = found.flatMap(({ ms }) => (ms < untilMs ? ms : [])).sort((a, b) => b - a);
    const queued = await pending.between(Math.max(ofLanes + 1, times[wanted] ?? 0), horizon);
    wanted *= 4;
    horizon = queued.sinceMs - 1;
    const { passed = [], ahead = [] } = Object.groupBy(found.concat(queued.tasks), ({ ms }) =>
      ms > horizon ? "passed" : "ahead",
    );
    found = ahead;
    const listed = distinct(passed, cursor).map((each) => ({ ...each, existedAt: revision }));
    const keys = read.reduce((sum, each) => sum + each.keys, queued.keys);
    yield {
      listed,
      cursor: horizon === BEFORE_ALL ? undefined : `${horizon + 1}/`,
      revision,
      keys,
    };
  }
}

async function readOn(listing: Listing, lane: OpenLane) {
  const { entries, more } = await lane.reader.range(lane.range, { limit: lane.limit });
  const last = more ? entries.at(-1) : undefined;
  lane.horizon = last ? (parseByKey(last.key)?.ms ?? lane.horizon) : BEFORE_ALL;
  lane.limit = Math.min(4 * lane.limit, RANGE_LIMIT_MAX);
  if (last) lane.range = { start: afterKey(last.key), end: lane.range.end };
  const tasks = entries.flatMap((entry) => tasksInLane(listing, entry));
  return { tasks, keys: entries.length };
}

async function runningTasks({ queue, queues, prefix }: Listing, index: OpenIndex) {
  if (!index.hasRunning) return [];
  const { tasks } = await listRunning(index.store, { looks: Infinity, ...(queue && { queue }) });
  return tasks
    .filter((task) => task.id.startsWith(prefix) && (queues?.includes(task.queue) ?? true))
    .map(({ id, takenAt }): TimePosition => ({ id, ms: takenAt?.getTime() ?? 0 }));
}

/** Sorts the tasks after the cursor. A task may have two entries for one time. */
function distinct(tasks: readonly TimePosition[], cursor: string | undefined): Listed[] {
  const withTime = tasks.map((task) => ({ ...task, listedMs: task.ms }));
  const sorted = inTimeOrder(withTime, cursor, -1);
  return sorted.filter((task, index) => task.cursor !== sorted[index - 1]?.cursor);
}

/** The index cannot narrow by a prefix, but the tasks' own keys can. */
async function hasFewWithPrefix({ store, prefix }: Listing): Promise<boolean> {
  if (prefix === "") return false;
  const reader = new PageReader(store);
  let range: KeyRange | undefined = tasksRange(prefix);
  for (let reads = 0; range && reads < PREFIX_READS_MAX; reads += 1) {
    range = (await readTaskKeys(reader, range)).rest;
  }
  return range === undefined;
}

async function* sortedWithPrefix(listing: Listing, revision: number): Slices {
  const tasks: (TimePosition & Pick<Listed, "task">)[] = [];
  for await (const { listed } of scanById({ ...listing, cursor: undefined }, [])) {
    for (const { id, task } of listed) {
      if (task) tasks.push({ id, ms: listedMs(task), ...unlessLarge(task) });
    }
  }
  yield { listed: inTimeOrder(tasks, listing.cursor, -1), cursor: undefined, revision, keys: 0 };
}
