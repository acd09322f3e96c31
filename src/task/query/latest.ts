/**
 * Lists tasks newest first, without an index by time.
 *
 * A store is read in the order of its keys, and tasks are sorted by their ids. Most ids contain the
 * time of creation: generated ones end in a ULID, those of scheduled tasks in an instant. So:
 *
 * 1. **Survey.** Tasks are read in the order of their ids. If a read ends among ids with a time,
 *    the rest of that *run* (a common prefix, then the time) is skipped up to now. The newest of
 *    the tasks that were read are kept. So of a million generated ids some hundreds are read, but
 *    of all others every one.
 * 2. **Back through time.** Span by span, the runs are read where their ids have a time in the
 *    span, and merged with what the survey has found for it. Spans are short where much was
 *    created, and long where little was.
 *
 * Both steps are bounded. When the second reaches its bound, the cursor says how far back it was.
 * When the first does, there are too many ids without a time, or too many runs. Then the store's
 * history is replayed instead: it shows what was created in the last minutes, whatever the ids, but
 * nothing older (`partial`).
 *
 * Tasks are sorted by the time in their id, or else their creation time, and then by id. Both times
 * are from the clock of the producer.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { type KeyRange, overlap } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { sequenceFloor, sequenceTime } from "../keys/ready-keys.ts";
import { costOf, KEYS_READ_MAX, readTasks, type TasksRead } from "../read/read-tasks.ts";
import { joinTask, readTask, type StoredTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { rareTasks } from "./by-id.ts";
import {
  byTime,
  type IndexSlice,
  inTimeOrder,
  type Listed,
  type Listing,
  placeIn,
  type TimePlace,
  unlessLarge,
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

/** A task with its position. */
type Placed = TimePlace & Pick<Listed, "task">;

/** A run of ids with a time, which was skipped. */
interface Run {
  readonly time: IdTime;
  readonly range: KeyRange;
}

interface Survey {
  /** Matches that were read, newest first; at most one more than the page holds. */
  readonly seen: readonly Placed[];
  readonly runs: readonly Run[];
  readonly revision: Revision;
  readonly partial?: boolean;
}

/** The state of one call. */
interface Search extends Listing {
  readonly range: KeyRange;
  readonly now: number;
  /** Only tasks behind this position are listed. */
  readonly after: TimePlace;
}

/** Lists the tasks that match, newest first. */
export async function* latestFirst(given: Listing): AsyncGenerator<IndexSlice, void> {
  const { store, clock, prefix, cursor, untilMs } = given;
  const after = placeIn(cursor) ?? { ms: untilMs + AHEAD_MS_MAX, id: "" };
  const listing = { ...given, range: tasksRange(prefix), now: clock.now(), after };
  const rare = await rareTasks(listing, listing.range);
  if (!rare || rare.ids.length > RARE_MAX) {
    return yield* backThroughTime(listing, await survey(listing));
  }
  const placed = await readBounded(store, rare.ids, async (id, store) => {
    const task = await readTask(store, id);
    return (task && placeOf(listing, task)) ?? [];
  });
  const listed = inTimeOrder(placed.flat(), undefined, -1);
  yield { listed, cursor: undefined, revision: rare.revision, keys: 0 };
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

async function survey(listing: Search): Promise<Survey> {
  const { now } = listing;
  const reader = new PageReader(listing.store);
  const runs: Run[] = [];
  let seen: Placed[] = [];
  let revision: Revision | undefined;
  let range = listing.range;
  let limit: number | undefined = KEYS_OF_A_RUN;
  for (let keys = 0; keys < KEYS_READ_MAX; ) {
    const read = await readTasks(reader, range, limit);
    revision ??= read.revision;
    keys += read.keys;
    seen = [...seen, ...placedIn(listing, read)].sort(newestFirst).slice(0, listing.limit + 1);
    if (!read.rest) return { seen, runs, revision };
    range = read.rest;
    limit = undefined;
    const time = lastTime(read);
    const present = time ? tasksRange(time.floor(now)).start : "";
    if (!time || present <= range.start) continue;
    runs.push({ time, range: overlap(range, { start: range.start, end: present }) });
    range = { start: present, end: range.end };
    limit = KEYS_OF_A_RUN;
  }
  return surveyHistory(listing);
}

/** Finds recently created tasks, whatever their ids, as far back as the store's history goes. */
async function surveyHistory(listing: Search): Promise<Survey> {
  const { store, clock, range } = listing;
  let seen: Placed[] = [];
  let revision = 0;
  for await (const created of replayCreated(store, clock, range)) {
    revision = created.revision;
    seen = placedIn(listing, created).sort(newestFirst);
    if (seen.length > listing.limit) break;
  }
  return { seen, runs: [], revision, partial: true };
}

async function* backThroughTime(
  listing: Search,
  { seen, runs, revision, partial = false }: Survey,
): AsyncGenerator<IndexSlice, void> {
  const oldestMs = Math.min(...runs.map(({ time }) => time.ms));
  let keys = 0;
  let spanMs = SPAN_MS_FIRST;
  let keysMax = Math.max(SPAN_KEYS_FEW, KEYS_OF_A_TASK * listing.limit);
  for (let untilMs = listing.after.ms + 1; untilMs > 0; ) {
    const beginMs = Math.min(untilMs, listing.now) - spanMs;
    const sinceMs = beginMs > oldestMs ? beginMs : 0;
    const span = { sinceMs, untilMs, keysMax, whole: spanMs === 1 };
    const read = await readSpan(listing, runs, span);
    keys += read.keys;
    if (read.cut) {
      spanMs = Math.ceil(spanMs / 10);
      continue;
    }
    const before = seen.filter(({ ms }) => ms >= sinceMs && ms < untilMs);
    const listed = inTimeOrder([...before, ...read.placed], undefined, -1);
    yield { listed, cursor: sinceMs > 0 ? `${sinceMs}/` : undefined, revision, keys, partial };
    keys = 0;
    untilMs = sinceMs;
    keysMax = SPAN_KEYS_MAX;
    if (read.keys < SPAN_KEYS_FEW) spanMs *= 4;
  }
}

/**
 * Reads the tasks whose ids have a time in the span; stops early (`cut`) if these are many. A large
 * task counts as many `keys`, or the next span would grow only to be cut and read again.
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
): Promise<{ readonly placed: readonly Placed[]; readonly keys: number; readonly cut: boolean }> {
  const placed: Placed[] = [];
  let keys = 0;
  let cost = 0;
  for (const run of runs) {
    const [start = "", end = ""] = [span.sinceMs, Math.min(span.untilMs, listing.now)].map(
      (ms) => tasksRange(run.time.floor(ms)).start,
    );
    let range: KeyRange | undefined = overlap(run.range, { start, end });
    while (range) {
      const read: TasksRead = await readTasks(
        listing.store,
        range,
        Math.min(span.keysMax, RANGE_LIMIT_MAX),
      );
      keys += read.keys;
      cost += costOf(read);
      const much = read.rest !== undefined || keys > span.keysMax;
      if (much && !span.whole) return { placed, keys: cost, cut: true };
      placed.push(...placedIn(listing, read, span.sinceMs));
      range = read.rest;
    }
  }
  return { placed, keys: cost, cut: false };
}

/**
 * The matches among the tasks that were read, with their positions, none of them before `sinceMs`.
 */
function placedIn(
  listing: Search,
  { groups, revision }: Pick<TasksRead, "groups" | "revision">,
  sinceMs = 0,
): Placed[] {
  return groups.flatMap(({ entries }) => {
    const task = joinTask(entries, revision);
    return (task && placeOf(listing, task, sinceMs)) ?? [];
  });
}

/** `undefined` if the task does not match or was listed before. */
function placeOf({ fits, after }: Search, task: StoredTask, sinceMs = 0): Placed | undefined {
  if (!fits(task, viewOf(task))) return undefined;
  const { id, createdAt } = task.spec;
  const ms = Math.max(sinceMs, timeInId(id, createdAt)?.ms ?? createdAt);
  return byTime({ ms, id }, after) < 0 ? { ms, id, ...unlessLarge(task) } : undefined;
}

/** The time in the last id that was read. */
function lastTime({ groups, revision }: TasksRead): IdTime | undefined {
  const last = groups.at(-1);
  const task = last && joinTask(last.entries, revision);
  return task && timeInId(last.id, task.spec.createdAt);
}

function newestFirst(a: TimePlace, b: TimePlace): number {
  return byTime(b, a);
}

/** An id that contains its time of creation. */
interface IdTime {
  /** The part before the time; ids that share it sort by their times. */
  readonly prefix: string;
  readonly ms: number;
  /** A lower bound for all ids with this prefix and format that were created at `ms` or later. */
  readonly floor: (ms: number) => string;
}

/** A ULID, as in generated ids and ids derived from them, such as `01J1RX…5N/part-2`. */
const ULID = /^(.*?)([0-7][0-9A-HJKMNP-TV-Z]{25})(?![0-9A-Z])/;
/** The instant in the ids of a schedule's tasks. */
const TICK = /^(.+?@)(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)/;

/** If a task was created at a very different time, its id only looks as if it contained one. */
const APART_MS_MAX = 86_400_000;

/** The time in a task's id; `undefined` for most ids that people chose. */
function timeInId(id: string, createdAt: number): IdTime | undefined {
  const told = ulidIn(id) ?? tickIn(id);
  return told && Math.abs(told.ms - createdAt) < APART_MS_MAX ? told : undefined;
}

function ulidIn(id: string): IdTime | undefined {
  const [, prefix = "", sequence] = ULID.exec(id) ?? [];
  if (sequence === undefined) return undefined;
  return { prefix, ms: sequenceTime(sequence), floor: (ms) => prefix + sequenceFloor(ms) };
}

function tickIn(id: string): IdTime | undefined {
  const [, prefix = "", tick = ""] = TICK.exec(id) ?? [];
  return { prefix, ms: Date.parse(tick), floor: (ms) => prefix + new Date(ms).toISOString() };
}
