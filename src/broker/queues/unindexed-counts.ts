/**
 * compat(data): counts scheduled and failed tasks in a store without the index of tasks. There,
 * `due/` mixes all queues. The reads are bounded, so a count may be a lower bound.
 */
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, firstOfEach, pagesOf } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  dueRange,
  failedRange,
  idOfDueKey,
  parseFailedKey,
  taskRange,
} from "../../task/keys/keyspace.ts";
import { readOutlines } from "../../task/read/outline.ts";
import { MINUTES_AHEAD, sampleScheduled } from "../../task/read/scheduled-sample.ts";
import { joinTask, readOr } from "../../task/read/task-reader.ts";
import { decodeDue } from "../../task/records/decode.ts";
import { positionOf } from "../../task/records/position.ts";

/** Bounds the reads that look for queues with only failed or scheduled tasks. */
const READS_MAX = 50;
/** Pages of failed tasks that are read for all queues together. */
const FAILED_PAGES_MAX = 50;
/** A due entry may not name its queue. Most such tasks that are read, and most bytes of them. */
const TASKS_MAX = 200;
const TASK_BYTES_MAX = 8_388_608;

/** Numbers of tasks by queue. Unless they are whole, only some of them are exact. */
export interface Counted {
  readonly counts: ReadonlyMap<string, number>;
  readonly isWhole: boolean;
  readonly isExact?: (queue: string) => boolean;
}

function add(counts: Map<string, number>, queue: string | undefined): void {
  if (queue !== undefined) counts.set(queue, (counts.get(queue) ?? 0) + 1);
}

/**
 * Counts the failed tasks of all queues, or `only` of one. After `maxEntries` tasks of a queue it
 * skips to the next queue, so that one queue with many failures does not hide the others.
 */
export async function countFailed(
  store: Store,
  only: string | undefined,
  maxEntries: number,
): Promise<Counted> {
  const [reader, counts, truncated] = [new PageReader(store), new Map<string, number>(), new Set()];
  const range = failedRange(only);
  let { start } = range;
  for (let pages = 0; pages < FAILED_PAGES_MAX && start < range.end; pages += 1) {
    const { entries, more } = await reader.range({ start, end: range.end }, { keysOnly: true });
    for (const { key } of entries) add(counts, parseFailedKey(key)?.queue);
    const last = more ? entries.at(-1)?.key : undefined;
    start = last === undefined ? range.end : afterKey(last);
    const queue = parseFailedKey(last ?? "")?.queue;
    if (queue === undefined || (counts.get(queue) ?? 0) < maxEntries) continue;
    truncated.add(queue);
    start = failedRange(queue).end;
  }
  // A count is exact if the scan has passed the queue's whole range without skipping.
  const isExact = (queue: string) => !truncated.has(queue) && failedRange(queue).end <= start;
  return { counts, isExact, isWhole: truncated.size === 0 && start >= range.end };
}

/** Counts the scheduled tasks of all queues. */
export async function countScheduled(
  store: Store,
  now: number,
  maxEntries: number,
): Promise<Counted> {
  const counts = new Map<string, number>();
  // A task that is rescheduled meanwhile may be on two pages.
  const seen = new Set<string>();
  const withoutQueue: string[] = [];
  const isWhole = await readDue(store, now, maxEntries, (entry) => {
    const id = idOfDueKey(entry.key);
    if (id === undefined || seen.has(id)) return;
    seen.add(id);
    const due = readOr(entry, decodeDue);
    const queue = due?.spec?.queue ?? due?.queue;
    if (queue === undefined) withoutQueue.push(id);
    add(counts, queue);
  });
  // One at a time, because an input may have megabytes.
  let [read, bytes] = [0, 0];
  for (const id of withoutQueue.slice(0, TASKS_MAX)) {
    if (bytes >= TASK_BYTES_MAX) break;
    const { entries, revision } = await store.range(taskRange(id));
    const task = joinTask(entries, revision);
    add(counts, task && positionOf(task.spec, task.state).queue);
    for (const { value } of entries) bytes += value.byteLength;
    read += 1;
  }
  return { counts, isWhole: isWhole && read === withoutQueue.length };
}

/**
 * Visits the scheduled tasks that are due first, and returns whether those were all. If not, it
 * also samples a short page at each of several later times, where other queues may have tasks.
 */
async function readDue(
  store: Store,
  now: number,
  maxEntries: number,
  visit: (entry: Entry) => void,
): Promise<boolean> {
  const all = dueRange(INSTANT_MS_MAX);
  let read = 0;
  for await (const { entries, more } of pagesOf(new PageReader(store), all)) {
    entries.forEach(visit);
    read += entries.length;
    if (!more) return true;
    if (read >= maxEntries) break;
  }
  for (const minutes of MINUTES_AHEAD) {
    const later = { start: dueRange(now + minutes * 60_000).end, end: all.end };
    (await new PageReader(store).range(later, { limit: maxEntries / 100 })).entries.forEach(visit);
  }
  return false;
}

/** The queues of failed tasks, and of a sample of scheduled ones, which have no index by queue. */
export async function sampleQueues(store: Store, now: number): Promise<string[]> {
  const [failed, { due }] = await Promise.all([
    firstOfEach(new PageReader(store), failedRange(), READS_MAX),
    sampleScheduled(store, now, READS_MAX),
  ]);
  // If an entry does not name its queue, the task must be read. One of each type has to do.
  const withoutQueue = due.filter(({ spec, queue }) => !spec && queue === undefined);
  const oneIdPerType = new Map(withoutQueue.map(({ name, id }) => [name, id]));
  const tasks = await readOutlines(store, [...oneIdPerType.values()]);
  return [
    ...failed.flatMap(({ key }) => parseFailedKey(key)?.queue ?? []),
    ...due.flatMap(({ spec, queue }) => spec?.queue ?? queue ?? []),
    ...tasks.flatMap((task) => (task ? positionOf(task.spec, task.state).queue : [])),
  ];
}
