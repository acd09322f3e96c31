/**
 * Lists tasks newest first, for `app.tasks.list({ latest: true })`. There is no index by time, and
 * a store can only be read in ascending order of keys, that is, by id. So this file chooses tasks
 * by their keys alone, and reads the records of little more than a page.
 *
 * It relies on most ids containing their time of creation: generated ids end in a ULID, and those
 * of a schedule's tasks in an instant. Such ids with a common prefix lie next to each other, sorted
 * by time. We call them a *run*.
 *
 * 1. **Survey.** Keys are read in order. If a read ends within a run, the rest of that run is noted
 *    and skipped, up to the present time. So of a million generated ids only some hundreds are
 *    read, but every id without a time is.
 * 2. **Ids with a time** are sorted by that time. The runs are read backwards, one period (*span*)
 *    after another. Spans are short where many tasks were created, and long where few were.
 * 3. **Other ids** are sorted by the revision that created their tasks.
 * 4. **Merge.** Of the next tasks in these two orders, the newer one comes first. Ties go by id.
 *
 * Clocks and revisions can disagree, so a cursor has a position in each order:
 * `{time}/{id},{revision}/{id}`. An id may only look as if it had a time, which shows only when its
 * task is read. So a surveyed id of that form goes into both orders, and the wrong one skips it.
 *
 * The survey reads a bounded number of keys. If there are too many ids without a time, or too many
 * runs, the store's history is replayed instead. That finds the tasks created in the last minutes,
 * whatever their ids, but nothing older, so the page is marked as `partial`.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { type KeyRange, overlap } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { TASK_KEYS_MAX, taskKey, taskRange, tasksRange } from "../keys/keyspace.ts";
import { KEYS_READ_MAX, readTaskKeys, type TasksRead } from "../read/read-tasks.ts";
import { joinTask, readOr, type StoredTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { decodeSpec } from "../records/decode.ts";
import { rareTasks } from "./by-id.ts";
import {
  CandidateReader,
  type CheckedTask,
  candidatesOf,
  type ListCandidate,
} from "./candidates.ts";
import { apparentTimeIn, type IdTime, timeAmong, timeInId } from "./id-time.ts";
import {
  byTime,
  type IndexSlice,
  type Listed,
  type Listing,
  positionIn,
  type TimePosition,
} from "./listing.ts";
import { replayCreated } from "./replay-created.ts";

const SPAN_MS_FIRST = 1_000;
/** A span with more keys is shortened; after one with few keys the next one is longer. */
const SPAN_KEYS_MAX = 1_000;
const SPAN_KEYS_FEW = 250;
/** The first span may have this many keys per task of the page, which usually fills the page. */
const SPAN_KEYS_PER_TASK = 5;
/** The size of the survey's first read, and of each read after a skip: enough to notice a run. */
const PROBE_KEYS = 250;
/** How much the time in an id may be later than the creation of its task. */
const AHEAD_MS_MAX = 60_000;

/** Most running or pending tasks that {@link surveyByState} handles. */
const INDEXED_TASKS_MAX = 2_000;

/** A position in the order by revision. Its field `ms` holds the revision, not a time. */
type RevisionPosition = TimePosition;

/**
 * An item in one of the two orders: a checked task, or the end of a span. The latter has an empty
 * id, and only advances the cursor and reports the cost of the span.
 */
interface Visit extends TimePosition, CheckedTask {
  /** Set in the order by revision. */
  readonly created?: RevisionPosition;
}

type Visits = AsyncGenerator<Visit, undefined>;

/** A run of ids that the survey has skipped: the time in the last id read, and the skipped keys. */
interface Run {
  readonly time: IdTime;
  readonly range: KeyRange;
}

/**
 * What the survey has found: the tasks whose keys it has read, and the runs that it has skipped.
 */
interface Survey {
  readonly seen: readonly ListCandidate[];
  readonly runs: readonly Run[];
  readonly revision: Revision;
  readonly partial?: boolean;
}

/** The state of one call. */
interface Search extends Listing {
  readonly range: KeyRange;
  readonly now: number;
  /**
   * Only tasks after these positions are listed: `after` in the order by time, `afterCreated` in
   * the order by revision. Without `afterCreated`, `after` applies to both orders.
   */
  readonly after: TimePosition;
  readonly afterCreated: RevisionPosition | undefined;
}

/** Lists the tasks that match, newest first. */
export async function* latestFirst(given: Listing): AsyncGenerator<IndexSlice, void> {
  const { clock, prefix, cursor, untilMs } = given;
  const [time, created] = cursor === undefined ? [] : String(cursor).split(",");
  const listing = {
    ...given,
    range: tasksRange(prefix),
    now: clock.now(),
    after: positionIn(time) ?? { ms: Math.min(untilMs + AHEAD_MS_MAX, INSTANT_MS_MAX), id: "" },
    afterCreated: positionIn(created),
  };
  const found = (await surveyByState(listing)) ?? (await survey(listing));
  const { revision, partial = false } = found;
  // A match is held back until the next one, so that the last page has no cursor.
  let lastMatch: Listed[] = [];
  let keys = 0;
  for await (const { id, match, cost, cursor } of mergeOrders(listing, found)) {
    if (match && lastMatch[0])
      yield { listed: lastMatch, cursor: lastMatch[0].cursor, revision, keys: 0 };
    if (match) lastMatch = [{ id, cursor, ...match }];
    keys += cost;
    if (keys >= KEYS_READ_MAX) return yield { listed: lastMatch, cursor, revision, keys };
  }
  yield { listed: lastMatch, cursor: undefined, revision, keys, partial };
}

/**
 * A cursor whose page begins with this task, not after it: it leads to the same tasks again,
 * whatever was enqueued since.
 */
export function cursorFrom({ id, createdAt }: Pick<TaskView, "id" | "createdAt">): string {
  const ms = timeInId(id, createdAt.getTime())?.ms ?? createdAt.getTime();
  // `!` sorts before every character of an id, so this position directly precedes the task in a
  // descending list.
  return `${ms}/${id}!`;
}

/** A shortcut if only running or pending tasks are wanted, and are few: reads only their keys. */
async function surveyByState(listing: Search): Promise<Survey | undefined> {
  const rare = await rareTasks(listing, listing.range);
  if (!rare || rare.ids.length > INDEXED_TASKS_MAX) return undefined;
  const reads = await mapConcurrent(rare.ids, (id) =>
    readTaskKeys(listing.store, taskRange(id), TASK_KEYS_MAX),
  );
  return { seen: reads.flatMap(candidatesOf), runs: [], revision: rare.revision };
}

/** Step 1: reads all keys in order, and skips the runs. */
async function survey(listing: Search): Promise<Survey> {
  const { now } = listing;
  const reader = new PageReader(listing.store);
  const runs: Run[] = [];
  const seen: ListCandidate[] = [];
  let revision: Revision | undefined;
  let range = listing.range;
  let limit: number | undefined = PROBE_KEYS;
  for (let keys = 0; keys < KEYS_READ_MAX; ) {
    const read = await readTaskKeys(reader, range, limit);
    revision ??= read.revision;
    keys += read.keys;
    seen.push(...candidatesOf(read));
    if (!read.rest) return { seen, runs, revision };
    range = read.rest;
    limit = undefined;
    const time = await timeInLastId(listing, read);
    // The key at which this run would have the ids that are created now.
    const present = time ? tasksRange(time.floor(now)).start : "";
    if (!time || present <= range.start) continue;
    runs.push({ time, range: overlap(range, { start: range.start, end: present }) });
    range = { start: present, end: range.end };
    limit = PROBE_KEYS;
  }
  return surveyHistory(listing);
}

/** The time in the last id of a read, if the task's spec confirms that time. */
async function timeInLastId({ store }: Search, { groups }: TasksRead): Promise<IdTime | undefined> {
  const id = groups.at(-1)?.id ?? "";
  const entry = apparentTimeIn(id) && (await store.get(taskKey(id, "spec")));
  const spec = entry && readOr(entry, decodeSpec);
  return spec && timeInId(id, spec.createdAt);
}

/** Finds recently created tasks, whatever their ids, as far back as the store's history goes. */
async function surveyHistory(listing: Search): Promise<Survey> {
  const { store, clock, range } = listing;
  let seen: ListCandidate[] = [];
  let revision = 0;
  for await (const created of replayCreated(store, clock, range)) {
    revision = created.revision;
    seen = created.groups.filter(({ entries }) => {
      const task = joinTask(entries, revision);
      return task && listing.fits(task, viewOf(task)) && isAfterCursor(listing, task);
    });
    if (seen.length > listing.limit) break;
  }
  return { seen, runs: [], revision, partial: true };
}

/** Whether a task comes after the cursor. */
function isAfterCursor({ after, afterCreated }: Search, task: StoredTask): boolean {
  const { id, createdAt } = task.spec;
  const time = timeInId(id, createdAt);
  if (time || !afterCreated) return byTime({ ms: time?.ms ?? createdAt, id }, after) < 0;
  return byTime({ ms: task.createRevision, id }, afterCreated) < 0;
}

/** Step 4: yields the items of both orders, each with the cursor that continues after it. */
async function* mergeOrders(listing: Search, found: Survey) {
  const reader = new CandidateReader(listing);
  const timed = backThroughTime(listing, found, reader);
  const others = backThroughRevisions(listing, found, reader);
  let nextTimed = (await timed.next()).value;
  let nextOther = (await others.next()).value;
  let { after, afterCreated = { ms: found.revision + 1, id: "" } } = listing;
  // A cursor from `cursorFrom` has no revision. Derive one, by skipping the tasks that are newer
  // than the cursor's time.
  if (listing.cursor !== undefined && !listing.afterCreated) {
    while (nextOther?.created && byTime(nextOther, after) >= 0) {
      afterCreated = nextOther.created;
      nextOther = (await others.next()).value;
    }
  }
  for (;;) {
    const visit =
      nextTimed && (!nextOther || byTime(nextTimed, nextOther) >= 0) ? nextTimed : nextOther;
    if (!visit) return;
    if (byTime(visit, after) < 0) after = visit;
    afterCreated = visit.created ?? afterCreated;
    yield { ...visit, cursor: `${after.ms}/${after.id},${afterCreated.ms}/${afterCreated.id}` };
    if (visit === nextTimed) nextTimed = (await timed.next()).value;
    else nextOther = (await others.next()).value;
  }
}

/** Step 3: the surveyed tasks by descending revision. Only those without a timed id can match. */
async function* backThroughRevisions(
  listing: Search,
  { seen }: Survey,
  reader: CandidateReader,
): Visits {
  const timed = seen.map((task) => {
    const spec = task.entries.find(({ key }) => key === taskKey(task.id, "spec"));
    return { ...task, ms: spec?.createRevision ?? 0 };
  });
  for await (const task of reader.check(newestFirst(timed, listing.afterCreated))) {
    // A task that was ruled out by its state has no known time, because its spec was not read. It
    // counts as the newest, so that it holds up no other task in the merge.
    const { id, createdAt = Number.POSITIVE_INFINITY } = task;
    if (task.createdAt === undefined && !apparentTimeIn(id)) listing.onSkipped?.(1);
    const visit = { id, ms: createdAt, created: task, cost: task.cost };
    yield timeInId(id, createdAt) ? visit : { ...visit, match: task.match };
  }
}

/** Step 2: the tasks with a time in their id, from the survey and from the runs, newest first. */
async function* backThroughTime(
  listing: Search,
  { seen, runs }: Survey,
  reader: CandidateReader,
): Visits {
  const surveyed = seen.flatMap((task) => {
    const time = apparentTimeIn(task.id);
    return time ? { ...task, ms: time.ms } : [];
  });
  const inBothOrders = new Set(surveyed.map(({ id }) => id));
  const oldestMs = Math.min(...runs.map(({ time }) => time.ms));
  let keys = 0;
  let spanMs = SPAN_MS_FIRST;
  let keysMax = Math.max(SPAN_KEYS_FEW, SPAN_KEYS_PER_TASK * listing.limit);
  for (let untilMs = listing.after.ms + 1; untilMs > 0; ) {
    const beginMs = Math.min(untilMs, listing.now) - spanMs;
    // Once a span reaches back to the oldest run's start, it covers all remaining time.
    const sinceMs = beginMs > oldestMs ? beginMs : 0;
    const read = await readSpan(listing, runs, { sinceMs, untilMs, keysMax, whole: spanMs === 1 });
    keys += read.keys;
    if (read.cut) {
      spanMs = Math.ceil(spanMs / 10);
      continue;
    }
    const timed = [...surveyed.filter(({ ms }) => ms >= sinceMs && ms < untilMs), ...read.timed];
    for await (const task of reader.check(newestFirst(timed, listing.after))) {
      const { id, createdAt } = task;
      if (createdAt === undefined) listing.onSkipped?.(1);
      const isOfOtherOrder = inBothOrders.has(id) && !timeInId(id, createdAt ?? 0);
      yield isOfOtherOrder ? { ...task, match: undefined } : task;
    }
    if (sinceMs > 0) yield { ms: sinceMs, id: "", cost: keys };
    keys = 0;
    untilMs = sinceMs;
    keysMax = SPAN_KEYS_MAX;
    if (read.keys < SPAN_KEYS_FEW) spanMs *= 4;
  }
}

/**
 * Reads the keys that the runs have within a span. If they exceed `keysMax`, it gives up and
 * returns `cut`, so that the caller shortens the span. `whole` forbids that, for a span of 1 ms.
 */
async function readSpan(
  listing: Search,
  runs: readonly Run[],
  span: {
    readonly sinceMs: number;
    readonly untilMs: number;
    readonly keysMax: number;
    readonly whole: boolean;
  },
) {
  const timed: (ListCandidate & TimePosition)[] = [];
  const limit = Math.min(span.keysMax, RANGE_LIMIT_MAX);
  let keys = 0;
  for (const run of runs) {
    const [start = "", end = ""] = [span.sinceMs, Math.min(span.untilMs, listing.now)].map(
      (ms) => tasksRange(run.time.floor(ms)).start,
    );
    let range: KeyRange | undefined = overlap(run.range, { start, end });
    while (range) {
      const read: TasksRead = await readTaskKeys(listing.store, range, limit);
      keys += read.keys;
      const isTooMany = read.rest !== undefined || keys > span.keysMax;
      if (isTooMany && !span.whole) return { timed, keys, cut: true };
      for (const task of candidatesOf(read)) {
        timed.push({ ...task, ms: timeAmong(run.time, task.id, listing.now) });
      }
      range = read.rest;
    }
  }
  return { timed, keys, cut: false };
}

/** The tasks after a position, in the order of the list. */
function newestFirst<Timed extends TimePosition>(
  all: readonly Timed[],
  after: TimePosition | undefined,
): Timed[] {
  return all.filter((each) => !after || byTime(each, after) < 0).sort((a, b) => byTime(b, a));
}
