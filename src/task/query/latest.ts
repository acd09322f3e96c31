/**
 * Lists tasks newest first, without an index by time. It chooses them by their keys, and reads the
 * records of little more than a page.
 *
 * A store is read in the order of its keys, and tasks are sorted by their ids. Most ids contain the
 * time of creation: generated ones end in a ULID, those of scheduled tasks in an instant. So:
 *
 * 1. **Survey.** Keys are read in order. If a read ends among ids with a time, the rest of that
 *    *run* (a common prefix, then the time) is skipped up to now. So of a million generated ids
 *    some hundreds are seen, but of all others every one.
 * 2. **Ids with a time** are sorted by it. The runs are read backwards, span by span. Spans are
 *    short where much was created, and long where little was.
 * 3. **Other ids** are sorted by the revision that created their tasks.
 * 4. **Merge.** Of the next tasks in these two orders, the newer one comes first.
 *
 * Ties are sorted by id. Clocks and revisions can disagree, so a cursor has a position in each
 * order: `{time}/{id},{revision}/{id}`. Whether the time in an id is real shows only when its task
 * is read, so the survey puts such an id into both orders, and one of them passes over it.
 *
 * The survey is bounded. If there are too many ids without a time, or too many runs, the store's
 * history is replayed instead: it shows what was created in the last minutes, whatever the ids, but
 * nothing older (`partial`).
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
/** Keys to read of a span for each task on the page, which usually suffices for a first page. */
const KEYS_OF_A_TASK = 5;
/** Where a run may begin, a few keys are enough to see it. */
const KEYS_OF_A_RUN = 250;
/** How much the time in an id may be later than the creation of its task. */
const AHEAD_MS_MAX = 60_000;

/** Most tasks from an index that are read for one page. */
const RARE_MAX = 2_000;

/** A position in the order by revision, whose `ms` is the revision. */
type RevisionPosition = TimePosition;

/** An item in one of the two orders: a task, or the end of a span. */
interface Visit extends TimePosition, CheckedTask {
  /** Set in the order by revision. */
  readonly created?: RevisionPosition;
}

type Visits = AsyncGenerator<Visit, undefined>;

/** A run of ids with a time, which was skipped. */
interface Run {
  readonly time: IdTime;
  readonly range: KeyRange;
}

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
  /** Only tasks after these positions are listed. Without the second, the first decides alone. */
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
  const found = (await surveyRare(listing)) ?? (await survey(listing));
  const { revision, partial = false } = found;
  // A match is held back until the next one, so that the last page has no cursor.
  let held: Listed[] = [];
  let keys = 0;
  for await (const { id, match, cost, cursor } of merged(listing, found)) {
    if (match && held[0]) yield { listed: held, cursor: held[0].cursor, revision, keys: 0 };
    if (match) held = [{ id, cursor, ...match }];
    keys += cost;
    if (keys >= KEYS_READ_MAX) return yield { listed: held, cursor, revision, keys };
  }
  yield { listed: held, cursor: undefined, revision, keys, partial };
}

/**
 * A cursor whose page begins with this task, not after it: it leads to the same tasks again,
 * whatever was enqueued since.
 */
export function cursorFrom({ id, createdAt }: Pick<TaskView, "id" | "createdAt">): string {
  const ms = timeInId(id, createdAt.getTime())?.ms ?? createdAt.getTime();
  // No id contains a character that sorts before this one.
  return `${ms}/${id}!`;
}

async function surveyRare(listing: Search): Promise<Survey | undefined> {
  const rare = await rareTasks(listing, listing.range);
  if (!rare || rare.ids.length > RARE_MAX) return undefined;
  const reads = await mapConcurrent(rare.ids, (id) =>
    readTaskKeys(listing.store, taskRange(id), TASK_KEYS_MAX),
  );
  return { seen: reads.flatMap(candidatesOf), runs: [], revision: rare.revision };
}

async function survey(listing: Search): Promise<Survey> {
  const { now } = listing;
  const reader = new PageReader(listing.store);
  const runs: Run[] = [];
  const seen: ListCandidate[] = [];
  let revision: Revision | undefined;
  let range = listing.range;
  let limit: number | undefined = KEYS_OF_A_RUN;
  for (let keys = 0; keys < KEYS_READ_MAX; ) {
    const read = await readTaskKeys(reader, range, limit);
    revision ??= read.revision;
    keys += read.keys;
    seen.push(...candidatesOf(read));
    if (!read.rest) return { seen, runs, revision };
    range = read.rest;
    limit = undefined;
    const time = await lastTime(listing, read);
    const present = time ? tasksRange(time.floor(now)).start : "";
    if (!time || present <= range.start) continue;
    runs.push({ time, range: overlap(range, { start: range.start, end: present }) });
    range = { start: present, end: range.end };
    limit = KEYS_OF_A_RUN;
  }
  return surveyHistory(listing);
}

/** The time in the last id that was read. */
async function lastTime({ store }: Search, { groups }: TasksRead): Promise<IdTime | undefined> {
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
      return task && listing.fits(task, viewOf(task)) && isUnlisted(listing, task);
    });
    if (seen.length > listing.limit) break;
  }
  return { seen, runs: [], revision, partial: true };
}

/** Whether a task comes after the cursor. */
function isUnlisted({ after, afterCreated }: Search, task: StoredTask): boolean {
  const { id, createdAt } = task.spec;
  const time = timeInId(id, createdAt);
  if (time || !afterCreated) return byTime({ ms: time?.ms ?? createdAt, id }, after) < 0;
  return byTime({ ms: task.createRevision, id }, afterCreated) < 0;
}

/** The items of both orders, each with the cursor that continues after it. */
async function* merged(listing: Search, found: Survey) {
  const reader = new CandidateReader(listing);
  const timed = backThroughTime(listing, found, reader);
  const others = backThroughRevisions(listing, found, reader);
  let nextTimed = (await timed.next()).value;
  let nextOther = (await others.next()).value;
  let { after, afterCreated = { ms: found.revision + 1, id: "" } } = listing;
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
    // A task that was ruled out by its state has no time. It sorts first, so that it delays none.
    const { id, createdAt = Number.POSITIVE_INFINITY } = task;
    if (task.createdAt === undefined && !apparentTimeIn(id)) listing.onSkipped?.(1);
    const visit = { id, ms: createdAt, created: task, cost: task.cost };
    yield timeInId(id, createdAt) ? visit : { ...visit, match: task.match };
  }
}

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
  let keysMax = Math.max(SPAN_KEYS_FEW, KEYS_OF_A_TASK * listing.limit);
  for (let untilMs = listing.after.ms + 1; untilMs > 0; ) {
    const beginMs = Math.min(untilMs, listing.now) - spanMs;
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

/** Reads the keys of the runs in a span; stops early (`cut`) if these are many. */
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
      const much = read.rest !== undefined || keys > span.keysMax;
      if (much && !span.whole) return { timed, keys, cut: true };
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
