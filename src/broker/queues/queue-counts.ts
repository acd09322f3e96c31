/**
 * Adds the numbers of scheduled and failed tasks to the views of queues, and counts what a purge
 * would remove.
 *
 * No counters are stored, so the tasks are counted from two indexes: that of failed tasks, which is
 * sorted by queue, and that of scheduled tasks (`due`), which is sorted by time and mixes all
 * queues. The reads are bounded. If a bound is reached, the count is reported as not exact.
 */

import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, pagesOf } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import {
  dueRange,
  failedRange,
  idOfDueKey,
  parseFailedKey,
  taskRange,
} from "../../task/keys/keyspace.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";
import { MINUTES_AHEAD } from "../../task/read/scheduled-sample.ts";
import { joinTask, readOr } from "../../task/read/task-reader.ts";
import { decodeDue, decodeReady } from "../../task/records/decode.ts";
import { positionOf } from "../../task/records/position.ts";
import { staysInPurge } from "./purge.ts";

/** Most scheduled tasks that are counted in the whole store, and most failed tasks per queue. */
const ENTRIES_MAX = 10_000;
/** Pages of failed tasks that are read for all queues together. */
const FAILED_PAGES_MAX = 50;
/** A due entry may not name its queue. Most such tasks that are read, and most bytes of them. */
const TASKS_MAX = 200;
const TASK_BYTES_MAX = 8_388_608;

/** The tasks of a queue that are neither waiting nor running. */
export interface QueueCounts {
  /** Tasks in the state `scheduled`, including retries, sleeping workflows and steps. */
  readonly scheduled: number;
  /** False if the store has too many scheduled tasks to read; `scheduled` is a lower bound then. */
  readonly scheduledExact: boolean;
  /** The tasks that `tasks.failed` lists. A step counts only if it has a failed undo. */
  readonly failed: number;
  /** False if there were too many failed tasks to read; `failed` is a lower bound then. */
  readonly failedExact: boolean;
}

/** Adds the counts to these views. */
export async function withCounts<View extends { readonly queue: string }>(
  store: Store,
  now: number,
  views: readonly View[],
): Promise<(View & QueueCounts)[]> {
  if (views.length === 0) return [];
  const only = views.length === 1 ? views[0]?.queue : undefined;
  const { ofQueue } = await readCounts(store, now, ENTRIES_MAX, only);
  return views.map((view) => ({ ...view, ...ofQueue(view.queue) }));
}

/** The counts of each queue, and their total. */
export interface StoreCounts {
  readonly ofQueue: (queue: string) => QueueCounts;
  readonly total: QueueCounts;
}

/**
 * Counts scheduled tasks, and the failed tasks of all queues or `only` of one. `maxEntries` is a
 * multiple of 1,000, the size of a page.
 */
export async function readCounts(
  store: Store,
  now: number,
  maxEntries: number,
  only?: string,
): Promise<StoreCounts> {
  const [scheduled, failed] = await Promise.all([
    countScheduled(store, now, maxEntries),
    countFailed(store, only, maxEntries),
  ]);
  return {
    ofQueue: (queue) => ({
      scheduled: scheduled.counts.get(queue) ?? 0,
      scheduledExact: scheduled.exact,
      failed: failed.counts.get(queue) ?? 0,
      failedExact: failed.isExact(queue),
    }),
    total: {
      scheduled: sumOf(scheduled.counts),
      scheduledExact: scheduled.exact,
      failed: sumOf(failed.counts),
      failedExact: failed.isWhole,
    },
  };
}

/**
 * Counts the waiting tasks that a purge from the revision `begin` would remove. It reads one page.
 * Tasks beyond that are all counted, so that a count that is not `exact` is an upper bound.
 */
export async function countPurged(
  store: Store,
  queue: string,
  begin: Revision,
): Promise<{ readonly count: number; readonly exact: boolean }> {
  const range = readyRange(queue);
  const { entries, more } = await new PageReader(store).range(range);
  const removed = entries.filter((entry) => {
    const ready = entry.modRevision <= begin ? readOr(entry, decodeReady) : undefined;
    return ready !== undefined && !staysInPurge(ready);
  });
  const last = more ? entries.at(-1) : undefined;
  const unread = last ? await countIn(store, { start: afterKey(last.key), end: range.end }) : 0;
  return { count: removed.length + unread, exact: !more };
}

function sumOf(counts: ReadonlyMap<string, number>): number {
  return [...counts.values()].reduce((sum, count) => sum + count, 0);
}

function add(counts: Map<string, number>, queue: string | undefined): void {
  if (queue !== undefined) counts.set(queue, (counts.get(queue) ?? 0) + 1);
}

/**
 * Counts the failed tasks of all queues, or `only` of one. After `maxEntries` tasks of a queue it
 * skips to the next queue, so that one queue with many failures does not hide the others.
 */
async function countFailed(store: Store, only: string | undefined, maxEntries: number) {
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

async function countScheduled(store: Store, now: number, maxEntries: number) {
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
  return { counts, exact: isWhole && read === withoutQueue.length };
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
