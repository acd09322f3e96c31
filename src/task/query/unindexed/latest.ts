/**
 * Lists tasks by creation, the newest first, for `latest` in a store without the index of tasks.
 * A store can only be read in ascending order of keys, that is, by id. So this file chooses tasks
 * by their keys alone, and reads the records of little more than a page.
 *
 * Most ids contain their time of creation: generated ids end in a ULID, and those of a schedule's
 * tasks in an instant. Such ids with a common prefix form a *series*, which is sorted by time. Say
 * the store has a million ids `mail/{ULID}`, and `order-7` and `order-9`:
 *
 * 1. The survey (`latest-survey.ts`) reads the first few `mail/` keys, skips the rest of that
 *    series, and reads the keys of both orders.
 * 2. The ids with a time are listed by that time. A skipped series is read backwards, one period
 *    after another. Periods are short where many tasks were created, and long where few were.
 * 3. The other ids, `order-7` and `order-9`, are listed by the revision that created their tasks.
 * 4. The two lists are merged: of their next tasks, the newer one comes first.
 *
 * Clocks and revisions can disagree, so a cursor has a position in each list:
 * `{time}/{id},{revision}/{id}`. An id may only look as if it had a time, which shows only when its
 * task is read. So a surveyed id of that form goes into both lists, and the wrong one skips it.
 */

import { INSTANT_MS_MAX } from "../../../base/time/date.ts";
import { RANGE_LIMIT_MAX } from "../../../store/limits.ts";
import { type KeyRange, overlap } from "../../../store/range.ts";
import { taskKey, tasksRange } from "../../keys/keyspace.ts";
import { KEYS_READ_MAX, readTaskKeys, type TasksRead } from "../../read/read-tasks.ts";
import {
  byTime,
  type Listed,
  type Listing,
  positionIn,
  type Slices,
  type TimePosition,
} from "../listing.ts";
import {
  CandidateReader,
  type CheckedTask,
  candidatesOf,
  type ListCandidate,
} from "./candidates.ts";
import { confirmedTimeIn, sortingTimeIn, unconfirmedTimeIn } from "./id-time.ts";
import {
  byRevision,
  type KeySurvey,
  type LatestListing,
  type RevisionPosition,
  surveyByState,
  surveyKeys,
} from "./latest-survey.ts";
import { restAfterChildren } from "./skip-children.ts";

const PERIOD_MS_FIRST = 1_000;
/** A period with more keys is shortened; after one with few keys the next one is longer. */
const PERIOD_KEYS_MAX = 1_000;
const PERIOD_KEYS_FEW = 250;
const PERIOD_KEYS_WITH_CHILDREN_MAX = 5_000;
/** The first period may have this many keys per task of the page, which usually fills the page. */
const PERIOD_KEYS_PER_TASK = 5;
/** How much the time in an id may be later than the creation of its task. */
const AHEAD_MS_MAX = 60_000;

/** An item of one of the two lists. Without `match`, it only advances the cursor and has a cost. */
interface ListItem extends TimePosition, CheckedTask {
  /** Set in the list by revision. */
  readonly revisionPosition?: RevisionPosition;
  /** Whether its task counts as checked in this list, and not in the other one. */
  readonly counts?: boolean;
}

/** Lists the tasks that match, newest first. */
export async function* latestFirst(request: Listing): Slices {
  const { clock, prefix, cursor, untilMs } = request;
  const [timeCursor, revisionCursor] = cursor === undefined ? [] : String(cursor).split(",");
  const range = tasksRange(prefix);
  const now = clock.now();
  const newest = { ms: Math.min(untilMs + AHEAD_MS_MAX, INSTANT_MS_MAX), id: "" };
  const afterTime = positionIn(timeCursor) ?? newest;
  // Both halves of the cursor have the same format.
  const parsed = positionIn(revisionCursor || undefined);
  const afterRevision = parsed && { revision: parsed.ms, id: parsed.id };
  const listing = { ...request, range, now, afterTime, afterRevision };
  const survey = (await surveyByState(listing)) ?? (await surveyKeys(listing));
  const { revision } = survey;
  // A match is held back until the next one, so that the last page has no cursor.
  let lastMatch: Listed[] = [];
  let keys = 0;
  for await (const { id, match, counts, cost, cursor } of mergeLists(listing, survey)) {
    if (counts && !match) listing.onSkipped?.(1);
    if (match && lastMatch[0])
      yield { listed: lastMatch, cursor: lastMatch[0].cursor, revision, keys: 0 };
    if (match) lastMatch = [{ id, cursor, ...match }];
    keys += cost;
    if (keys < KEYS_READ_MAX) continue;
    // The page ends here, unless it renews its budget.
    yield { listed: lastMatch, cursor, revision, keys };
    [lastMatch, keys] = [[], 0];
  }
  yield { listed: lastMatch, cursor: undefined, revision, keys };
}

/** Step 2: the tasks with a time in their id, from the survey and its series, newest first. */
async function* listByTime(
  listing: LatestListing,
  { candidates, skippedSeries }: KeySurvey,
  reader: CandidateReader,
): AsyncGenerator<ListItem, undefined> {
  const surveyed = candidates.flatMap((task) => {
    const time = unconfirmedTimeIn(task.id);
    return time ? { ...task, ms: time.ms } : [];
  });
  const inBothLists = new Set(surveyed.map(({ id }) => id));
  const oldestSkippedMs = Math.min(...skippedSeries.map(({ time }) => time.ms));
  let keys = 0;
  let periodMs = PERIOD_MS_FIRST;
  let keysMax = Math.max(PERIOD_KEYS_FEW, PERIOD_KEYS_PER_TASK * listing.limit);
  for (let untilMs = listing.afterTime.ms + 1; untilMs > 0;) {
    const beginMs = Math.min(untilMs, listing.now) - periodMs;
    // Once a period reaches back to the start of the oldest series, it covers all remaining time.
    const sinceMs = beginMs > oldestSkippedMs ? beginMs : 0;
    const period = { sinceMs, untilMs, keysMax, canShorten: periodMs > 1 };
    const read = await readPeriod(listing, skippedSeries, period);
    keys += read.keys;
    if (read.isTooLong) {
      periodMs = Math.ceil(periodMs / 10);
      continue;
    }
    const tasks = [...surveyed.filter(({ ms }) => ms >= sinceMs && ms < untilMs), ...read.tasks];
    for await (const task of reader.check(newestFirst(tasks, listing.afterTime, byTime))) {
      const { id, createdAt } = task;
      const isOfOtherList = inBothLists.has(id) && !confirmedTimeIn(id, createdAt ?? 0);
      const counts = !isOfOtherList || createdAt === undefined;
      yield { ...task, counts, match: isOfOtherList ? undefined : task.match };
    }
    // This item is no task. It lets a page end at the period's start, and charges its reads.
    if (sinceMs > 0) yield { ms: sinceMs, id: "", cost: keys };
    keys = 0;
    untilMs = sinceMs;
    keysMax = PERIOD_KEYS_MAX;
    if (read.keys < PERIOD_KEYS_FEW) periodMs *= 4;
  }
}

/** Reads the keys of the series within a period. Gives up above `keysMax`, if it `canShorten`. */
async function readPeriod(
  listing: LatestListing,
  skippedSeries: KeySurvey["skippedSeries"],
  period: { sinceMs: number; untilMs: number; keysMax: number; canShorten: boolean },
) {
  const { store, now } = listing;
  const tasks: (ListCandidate & TimePosition)[] = [];
  const limit = Math.min(period.keysMax, RANGE_LIMIT_MAX);
  let { keysMax } = period;
  let keys = 0;
  for (const series of skippedSeries) {
    const keyAt = (ms: number) => tasksRange(series.time.firstIdAt(ms)).start;
    const inPeriod = { start: keyAt(period.sinceMs), end: keyAt(Math.min(period.untilMs, now)) };
    let range: KeyRange | undefined = overlap(series.range, inPeriod);
    while (range && range.start < range.end) {
      const read: TasksRead = await readTaskKeys(store, range, limit);
      keys += read.keys;
      const afterChildren = await restAfterChildren(listing, read);
      // A shorter period would not have fewer children: their ids all have the same time.
      if (afterChildren) keysMax = Math.min(keysMax + read.keys, PERIOD_KEYS_WITH_CHILDREN_MAX);
      const isTooMany = (read.rest !== undefined && !afterChildren) || keys > keysMax;
      if (isTooMany && period.canShorten) return { tasks, keys, isTooLong: true };
      for (const task of candidatesOf(read)) {
        tasks.push({ ...task, ms: sortingTimeIn(series.time, task.id, now) });
      }
      range = afterChildren ?? read.rest;
    }
  }
  return { tasks, keys, isTooLong: false };
}

/** Step 3: the surveyed tasks by descending revision. Only those without a timed id can match. */
async function* listByRevision(
  listing: LatestListing,
  { candidates }: KeySurvey,
  reader: CandidateReader,
): AsyncGenerator<ListItem, undefined> {
  const tasks = candidates.map((task) => {
    const spec = task.entries.find(({ key }) => key === taskKey(task.id, "spec"));
    return { ...task, revision: spec?.createRevision ?? 0 };
  });
  for await (const task of reader.check(newestFirst(tasks, listing.afterRevision, byRevision))) {
    // A task that was ruled out by its state has no known time, because its spec was not read. It
    // counts as the newest, so that it holds up no other task in the merge.
    const { id, revision, cost, createdAt = Number.POSITIVE_INFINITY } = task;
    const counts = task.createdAt !== undefined || !unconfirmedTimeIn(id);
    const item = { id, ms: createdAt, revisionPosition: { revision, id }, cost };
    yield confirmedTimeIn(id, createdAt) ? item : { ...item, counts, match: task.match };
  }
}

/** Step 4: yields the items of both lists, each with the cursor that continues after it. */
async function* mergeLists(listing: LatestListing, survey: KeySurvey) {
  const reader = new CandidateReader(listing);
  const timed = listByTime(listing, survey, reader);
  const others = listByRevision(listing, survey, reader);
  let nextTimed = (await timed.next()).value;
  let nextOther = (await others.next()).value;
  let { afterTime, afterRevision = { revision: survey.revision + 1, id: "" } } = listing;
  for (;;) {
    const isTimedNewer = nextTimed && (!nextOther || byTime(nextTimed, nextOther) >= 0);
    const item = isTimedNewer ? nextTimed : nextOther;
    if (!item) return;
    if (byTime(item, afterTime) < 0) afterTime = item;
    afterRevision = item.revisionPosition ?? afterRevision;
    const cursor = `${afterTime.ms}/${afterTime.id},${afterRevision.revision}/${afterRevision.id}`;
    yield { ...item, cursor };
    if (isTimedNewer) nextTimed = (await timed.next()).value;
    else nextOther = (await others.next()).value;
  }
}

function newestFirst<Position, Task extends Position>(
  tasks: readonly Task[],
  after: Position | undefined,
  compare: (a: Position, b: Position) => number,
): Task[] {
  return tasks.filter((task) => !after || compare(task, after) < 0).sort((a, b) => compare(b, a));
}
