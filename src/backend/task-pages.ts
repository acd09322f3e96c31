/**
 * Tasks in one state as people turn their pages: each state by an index of its own, so that a page
 * costs the same however many tasks there are.
 */
import { INSTANT_MS_MAX } from "../base/date.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { inLanes } from "../base/lanes.ts";
import { PageReader } from "../store/page-reader.ts";
import { afterKey, inRange, type KeyRange, prefixEnd } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import {
  dueRange,
  failedRange,
  idOfDueKey,
  mayHaveSteps,
  parseFailedKey,
} from "../task/keys/keyspace.ts";
import { linesRange } from "../task/keys/limit-keys.ts";
import { rareRange, readyOrder, readyRange, shardsOf } from "../task/keys/ready-keys.ts";
import { listHeld, listRunning } from "../task/read/running-view.ts";
import { readOr, readTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { decodeDue, decodeReady } from "../task/records/decode.ts";
import { isFinal } from "../task/records/state.ts";

export { cursorFrom } from "./latest-tasks.ts";

const QUEUES_MAX = 100;
/** Most workflows that are read for a page. */
const WORKFLOWS_MAX = 1_000;
/**
 * Most scheduled tasks among which they are sought, the next ones first: the Beat looks after a
 * workflow that sleeps without a time at least once an hour.
 */
const DUE_READS_MAX = 10_000;
const DUE_PAGE = 1_000;

/** Which tasks of a state to show. */
export interface StateRequest {
  readonly limit: number;
  /** Where the last page ended. */
  readonly cursor: string | undefined;
  /** Only of this queue; the index of scheduled tasks does not know queues. */
  readonly queue: string | undefined;
}

/** A page of tasks. */
export interface StatePage {
  readonly tasks: readonly TaskView[];
  /** Goes on where this ended; absent at the end. */
  readonly cursor: string | undefined;
  /** There may be more that cannot be reached. */
  readonly partial?: boolean;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when the cursor is not one of the same list. */
export type StateList = (store: Store, asked: StateRequest, now: number) => Promise<StatePage>;

/**
 * The next to be taken, the next that is due, the longest that runs and the newest failure come
 * first. A task that moves meanwhile is shown in its new state.
 */
export const LISTS_BY_STATE: Readonly<
  Record<"waiting" | "scheduled" | "running" | "failed" | "workflows", StateList>
> = {
  waiting: listWaiting,
  scheduled: listScheduled,
  running: listLongestRunning,
  failed: listFailed,
  workflows: listWorkflows,
};

/** Of all queues in the order of the index; of one as {@link waitingIn} has them. */
async function listWaiting(store: Store, asked: StateRequest): Promise<StatePage> {
  const { queue, cursor, limit } = asked;
  if (queue === undefined) {
    const { start, end } = readyRange();
    const from = cursor === undefined ? start : afterKey(requireWithin(cursor, start, end));
    const page = await new PageReader(store).range({ start: from, end }, { limit });
    const ids = page.entries.flatMap((entry) => readOr(entry, decodeReady)?.id ?? []);
    const last = page.more ? page.entries.at(-1)?.key : undefined;
    return { tasks: await tasksOf(store, ids), cursor: last };
  }
  const found = await waitingIn(store, queue, { cursor, limit });
  const ids = found.entries.flatMap((entry) => readOr(entry, decodeReady)?.id ?? []);
  return { tasks: await tasksOf(store, ids), cursor: found.cursor };
}

/**
 * First what has no limits, from all shards in the order of taking; then what has some, line by
 * line. A cursor is a place in that order, or a key in a line.
 */
async function waitingIn(
  store: Store,
  queue: string,
  { cursor, limit }: Pick<StateRequest, "cursor" | "limit">,
): Promise<{ readonly entries: readonly Entry[]; readonly cursor: string | undefined }> {
  const lines = linesRange(queue);
  const lined = cursor !== undefined && inRange(lines, cursor) ? cursor : undefined;
  const shards = lined ? [] : shardsOf(queue);
  const found = await inLanes(shards, async ({ prefix }) => {
    const start = cursor === undefined ? prefix : afterKey(prefix + cursor);
    const reader = new PageReader(store);
    return (await reader.range({ start, end: prefixEnd(prefix) }, { limit: limit + 1 })).entries;
  });
  const merged = found.flat().toSorted((a, b) => (readyOrder(a.key) < readyOrder(b.key) ? -1 : 1));
  const shown = merged.slice(0, limit);
  const last = merged.length > limit ? shown.at(-1) : undefined;
  if (last) return { entries: shown, cursor: readyOrder(last.key) };
  const range = { start: lined ? afterKey(lined) : lines.start, end: lines.end };
  const room = limit - shown.length;
  const page = await new PageReader(store).range(range, { limit: Math.max(1, room) });
  if (room === 0)
    return { entries: shown, cursor: page.entries.length > 0 ? lines.start : undefined };
  const next = page.more ? page.entries.at(-1)?.key : undefined;
  return { entries: [...shown, ...page.entries], cursor: next };
}

/** What is due next first. */
async function listScheduled(store: Store, asked: StateRequest): Promise<StatePage> {
  const { start, end } = dueRange(INSTANT_MS_MAX);
  const { cursor, limit } = asked;
  const from = cursor === undefined ? start : afterKey(requireWithin(cursor, start, end));
  const { entries, more } = await new PageReader(store).range({ start: from, end }, { limit });
  const ids = entries.flatMap(({ key }) => idOfDueKey(key) ?? []);
  return { tasks: await tasksOf(store, ids), cursor: more ? entries.at(-1)?.key : undefined };
}

/** The newest failure first. */
async function listFailed(store: Store, asked: StateRequest, now: number): Promise<StatePage> {
  const { limit } = asked;
  const before = placeIn(asked);
  const until = before ? before.at + 1 : now + FUTURE_MS;
  const queues = asked.queue === undefined ? await queuesIn(store, failedRange) : [asked.queue];
  const found = await inLanes(queues, (queue) => {
    const { start } = failedRange(queue);
    const keyAt = (ms: number) => `${start}${String(ms).padStart(13, "0")}/`;
    const rangeOf = (from: number, to: number) => ({ start: keyAt(from), end: keyAt(to) });
    return newestEntries(store, rangeOf, until, limit + 1);
  });
  const letters = found
    .flat()
    .flatMap(({ key }) => parseFailedKey(key) ?? [])
    .filter(({ at, id }) => !before || at < before.at || id < before.id)
    .toSorted((a, b) => b.at - a.at || (a.id < b.id ? 1 : -1));
  const shown = letters.slice(0, limit);
  const last = letters.length > limit ? shown.at(-1) : undefined;
  const tasks = await tasksOf(
    store,
    shown.map(({ id }) => id),
  );
  return { tasks, cursor: last && `${last.at}/${last.id}` };
}

/** What has run for the longest time first. */
async function listLongestRunning(store: Store, asked: StateRequest): Promise<StatePage> {
  const { tasks, complete } = await listRunning(store);
  const after = placeIn(asked);
  const rest = tasks
    .filter(({ queue }) => asked.queue === undefined || queue === asked.queue)
    .map(({ id, takenAt }) => ({ id, at: takenAt?.getTime() ?? 0 }))
    .filter(({ at, id }) => !after || at > after.at || (at === after.at && id > after.id))
    .toSorted((a, b) => a.at - b.at || (a.id < b.id ? -1 : 1));
  const shown = rest.slice(0, asked.limit);
  const last = rest.length > asked.limit ? shown.at(-1) : undefined;
  const ids = shown.map(({ id }) => id);
  return {
    tasks: await tasksOf(store, ids),
    cursor: last && `${last.at}/${last.id}`,
    partial: !complete,
  };
}

/** Workflows in progress, the oldest first. Steps that have steps are found through their tasks. */
async function listWorkflows(store: Store, asked: StateRequest): Promise<StatePage> {
  const { ids, complete } = await openWorkflows(store);
  const after = placeIn(asked);
  const found = await inLanes(ids.slice(0, WORKFLOWS_MAX), (id) => readTask(store, id));
  const rest = found
    .flatMap((task) => (task?.state?.steps === 1 && !task.spec.parent ? [viewOf(task)] : []))
    .filter(({ state, queue }) => !isFinal(state) && (asked.queue ?? queue) === queue)
    .map((task) => ({ task, at: task.createdAt.getTime() }))
    .filter(({ at, task }) => !after || at > after.at || (at === after.at && task.id > after.id))
    .toSorted((a, b) => a.at - b.at || (a.task.id < b.task.id ? -1 : 1));
  const shown = rest.slice(0, asked.limit);
  const last = rest.length > asked.limit ? shown.at(-1) : undefined;
  return {
    tasks: shown.map(({ task }) => task),
    cursor: last && `${last.at}/${last.task.id}`,
    partial: !complete || ids.length > WORKFLOWS_MAX,
  };
}

/** The ids of tasks that may have open steps: those that sleep, run, or are about to go on. */
async function openWorkflows(
  store: Store,
): Promise<{ readonly ids: readonly string[]; readonly complete: boolean }> {
  const ids = new Set(await listHeld(store));
  const reader = new PageReader(store);
  let { start, end } = dueRange(INSTANT_MS_MAX);
  let complete = false;
  for (let looked = 0; looked < DUE_READS_MAX && !complete; ) {
    const { entries, more } = await reader.range({ start, end }, { limit: DUE_PAGE });
    for (const entry of entries) {
      // What has not begun brings its spec.
      if (!mayHaveSteps(entry.key) || readOr(entry, decodeDue)?.spec) continue;
      ids.add(idOfDueKey(entry.key) ?? "");
    }
    looked += entries.length;
    complete = !more;
    start = afterKey(entries.at(-1)?.key ?? start);
  }
  const waiting = await inLanes(await queuesIn(store, readyRange), (queue) =>
    store.range(rareRange(queue), { limit: DUE_PAGE }),
  );
  for (const entry of waiting.flatMap(({ entries }) => entries)) {
    const { id = "", parent } = readOr(entry, decodeReady) ?? {};
    if (!parent) ids.add(id);
  }
  return { ids: [...ids].filter((id) => id !== ""), complete };
}

/** Where a list by time goes on. */
function placeIn({
  cursor,
}: StateRequest): { readonly at: number; readonly id: string } | undefined {
  if (cursor === undefined) return undefined;
  const [, at, id = ""] = /^(\d{1,13})\/(.*)$/s.exec(cursor) ?? [];
  if (at === undefined) throw wrongCursor(cursor);
  return { at: Number(at), id };
}

/** Clocks of workers may be ahead. */
const FUTURE_MS = 600_000;

/** The queues that have entries in an index, found by skipping from one to the next. */
async function queuesIn(store: Store, rangeOf: (queue?: string) => KeyRange): Promise<string[]> {
  const queues: string[] = [];
  const { end } = rangeOf();
  let { start } = rangeOf();
  while (queues.length < QUEUES_MAX) {
    const { entries } = await store.range({ start, end }, { limit: 1 });
    const queue = entries[0]?.key.split("/")[1];
    if (queue === undefined) break;
    queues.push(queue);
    start = rangeOf(queue).end;
  }
  return queues;
}

/** The tasks of an index, as they were at the same moment. */
async function tasksOf(store: Store, ids: readonly string[]): Promise<TaskView[]> {
  const tasks = await inLanes(ids, (id) => readTask(store, id));
  return tasks.flatMap((task) => (task ? [viewOf(task)] : []));
}

function requireWithin(cursor: string, start: string, end: string): string {
  if (cursor >= start && cursor < end) return cursor;
  throw wrongCursor(cursor);
}

function wrongCursor(cursor: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `cursor must come from a previous page of this list; got ${cursor.slice(0, 60)}.`,
  );
}

const SPAN_MS_FIRST = 60_000;
const SPAN_FACTOR = 8;
const SPAN_KEYS_MAX = 500;

/**
 * The newest entries of an index by time, newest first: at least `limit`, if there are that many.
 * Stores read in ascending order only, so this reads periods backwards, and shorter ones where
 * there are many entries.
 */
async function newestEntries(
  store: Store,
  rangeOf: (sinceMs: number, untilMs: number) => KeyRange,
  untilMs: number,
  limit: number,
): Promise<Entry[]> {
  const found: Entry[] = [];
  let spanMs = SPAN_MS_FIRST;
  for (let until = untilMs; until > 0 && found.length < limit; ) {
    const since = Math.max(0, until - spanMs);
    const { entries, more } = await store.range(rangeOf(since, until), { limit: SPAN_KEYS_MAX });
    if (more && spanMs > 1) {
      spanMs = Math.ceil(spanMs / SPAN_FACTOR);
      continue;
    }
    found.push(...entries.toReversed());
    until = since;
    spanMs *= SPAN_FACTOR;
  }
  return found;
}
