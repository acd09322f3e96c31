/**
 * Lists tasks by their last change of state, the newest first, from the index of tasks. A pending
 * task counts from its position in the queue. Ties are sorted by id, and a cursor is `{ms}/{id},`,
 * which no list by id accepts.
 *
 * This merges the lanes, each of which is sorted by time. The *horizon* is the time after which all
 * of them have been read. Each round moves it back, and yields the tasks that it has passed.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry } from "../../store/store.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { LANE_MS_MAX, laneRange, parseByKey } from "../keys/lane-keys.ts";
import { readTaskKeys } from "../read/read-tasks.ts";
import { listRunning } from "../read/running-view.ts";
import { SHARED_SPAN_MS } from "../records/entry-records.ts";
import { scanById } from "./by-id.ts";
import { GrowingPages, type OpenIndex, tasksInLane } from "./lanes.ts";
import {
  inTimeOrder,
  type Listed,
  type Listing,
  listedMs,
  positionIn,
  type Slices,
  type TimePosition,
  unlessLarge,
} from "./listing.ts";
import { NewestPending } from "./newest-pending.ts";

/** The horizon once everything has been read. */
const BEFORE_ALL = -1;
const FIRST_READ_MIN = 8;
const READS_AT_ONCE = 64;
/** After so many entries, a round ends although it has found few tasks. */
const ROUND_KEYS = 4_000;
/** The tasks with a prefix are read and sorted, if so many reads reach all their keys. */
const PREFIX_READS_MAX = 4;

/** A lane while it is read. All its tasks after `horizon` have been found. */
interface OpenLane {
  readonly pages: GrowingPages;
  horizon: number;
}

/** The tasks that may match, the newest change first. */
export async function* recentFirst(listing: Listing, index: OpenIndex): Slices {
  const cursor = listing.cursor === undefined ? undefined : String(listing.cursor).split(",")[0];
  for await (const slice of merged({ ...listing, cursor }, index)) {
    const listed = slice.listed.map((task) => ({ ...task, cursor: `${task.cursor},` }));
    yield { ...slice, listed, cursor: slice.cursor && `${slice.cursor},` };
  }
}

async function* merged(listing: Listing, index: OpenIndex): Slices {
  const { cursor, sinceMs, limit } = listing;
  const { store, revision } = index;
  const untilMs = positionIn(cursor)?.ms ?? LANE_MS_MAX;
  if (await hasFewWithPrefix(listing)) return yield* sortedWithPrefix(listing, revision);
  const firstRead = Math.max(FIRST_READ_MIN, Math.ceil((limit + 1) / index.lanes.length));
  const lanes: OpenLane[] = index.lanes.map((lane) => {
    // A shared entry has the time of its last task.
    const range = laneRange(lane, sinceMs, untilMs + SHARED_SPAN_MS);
    return { pages: new GrowingPages(store, range, firstRead), horizon: LANE_MS_MAX };
  });
  const pending = new NewestPending(listing, index);
  let found = await runningTasks(listing, index);
  let [wanted, keys] = [limit, 0];
  for (let horizon = untilMs; horizon !== BEFORE_ALL;) {
    const ofLanes = lanes.reduce((newest, lane) => Math.max(newest, lane.horizon), BEFORE_ALL);
    const times = found.flatMap(({ ms }) => (ms > ofLanes && ms < untilMs ? ms : []));
    const hasEnough = ofLanes === BEFORE_ALL || times.length > wanted || keys >= ROUND_KEYS;
    if (ofLanes >= horizon || !hasEnough) {
      const behind = lanes.filter((lane) => lane.horizon === ofLanes);
      const entries = (await mapConcurrent(behind, readOn, READS_AT_ONCE)).flat();
      found = found.concat(entries.flatMap((entry) => tasksInLane(listing, entry)));
      keys += entries.length;
      continue;
    }
    // Pending tasks are read only as far back as they are needed.
    const fromMs = times.sort((a, b) => b - a)[wanted] ?? ofLanes + 1;
    const queued = await pending.between(fromMs, horizon);
    horizon = queued.sinceMs - 1;
    const { passed = [], ahead = [] } = Object.groupBy(found.concat(queued.tasks), ({ ms }) =>
      ms > horizon ? "passed" : "ahead",
    );
    const listed = distinct(passed, cursor).map((each) => ({ ...each, existedAt: revision }));
    const next = horizon === BEFORE_ALL ? undefined : `${horizon + 1}/`;
    yield { listed, cursor: next, revision, keys: keys + queued.keys };
    [found, wanted, keys] = [ahead, 4 * wanted, 0];
  }
}

async function readOn(lane: OpenLane): Promise<readonly Entry[]> {
  const entries = await lane.pages.read();
  const { lastKey } = lane.pages;
  lane.horizon = lastKey === undefined ? BEFORE_ALL : (parseByKey(lastKey)?.ms ?? lane.horizon);
  return entries;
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
