/**
 * Reads the "depth" of queues: how many tasks wait, and for how long.
 *
 * Each pending task has a ready entry. Those of tasks without limits are spread over the queue's
 * partitions ("shards"); the others are in one "subqueue" for each combination of limits and keys.
 * Within each of these, they are sorted by "level" (priority, with idle tasks last), and then by
 * age. A short queue is read whole. Of a long one, the entries are counted, and the ages come from
 * the first tasks of each level. The periodic diagnosis (`usesSmallSamples`) gets only the counts.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, prefixEnd, prefixRange } from "../../store/range.ts";
import { sampleSize, usesSmallSamples } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import { PRIORITY_MAX } from "../../task/keys/names.ts";
import { idlePrefix, parseReadyKey, readyRange, shardsOf } from "../../task/keys/ready-keys.ts";
import { dateOf } from "../../task/read/view.ts";
import { type MayStart, mayStartAt } from "../limits/permits-of.ts";
import { type LimitedSubqueue, sampleSubqueues } from "../limits/subqueue-limits.ts";
import type { PausedTasks, PausedTasksOf } from "./paused-tasks.ts";
import {
  decodeWaiting,
  keysFirst,
  readEarliest,
  timeOf,
  type WaitingEntry,
} from "./waiting-entry.ts";

/** Tasks per read; one read covers several queues that have fewer. */
const PAGE = { full: 100, small: 20 };
/** Tasks that are read of a level whose first task may not be its oldest. */
const LEVEL_HEAD_MAX = 32;
const LEVELS_MAX = 2 * (PRIORITY_MAX + 1);
/** Each round of checking limits covers this many times as many tasks as the round before. */
const LIMIT_CHECKS_FACTOR = 16;

/** These fields are described in `QueueLoad`. */
export interface QueueDepth {
  readonly waiting: number;
  readonly waitingIdle: number;
  readonly oldestAt: Date | undefined;
  readonly waitingSince: Date | undefined;
  readonly oldestExact: boolean;
  readonly onlyPaused?: true | undefined;
}

/** The depth of a queue without waiting tasks. */
export const NO_DEPTH: QueueDepth = {
  waiting: 0,
  waitingIdle: 0,
  oldestAt: undefined,
  waitingSince: undefined,
  oldestExact: true,
};

function withoutAges(waiting: number): QueueDepth {
  return { ...NO_DEPTH, waiting, oldestExact: false };
}

/**
 * Reads the depth of every queue that has waiting tasks, in one scan of the ready entries. A queue
 * that ends within a page is short. If a page ends in the middle of a queue, that queue is long:
 * the scan skips it, and it is sampled afterwards. Keys of other programs are ignored.
 */
export async function readDepths(
  store: Store,
  now: number,
  pausedIn: PausedTasksOf,
): Promise<Map<string, QueueDepth>> {
  const reader = new PageReader(store);
  const mayStart = mayStartAt(store, now);
  const depths = new Map<string, QueueDepth>();
  const longQueues: string[] = [];
  const limit = sampleSize(store, PAGE);
  const { end } = readyRange();
  for (let start: string | undefined = readyRange().start; start !== undefined;) {
    const { entries, more } = await reader.range({ start, end }, { limit, keysOnly: true });
    const last = more ? entries.at(-1) : undefined;
    const longQueue = last && /^ready\/([^/]+)\//.exec(last.key)?.[1];
    const longRange = longQueue === undefined ? undefined : readyRange(longQueue);
    const ofShortQueues = entries.filter(({ key }) => !longRange || key < longRange.start);
    await addShortQueues(store, ofShortQueues, mayStart, pausedIn, depths);
    if (longQueue !== undefined) longQueues.push(longQueue);
    start = longRange?.end ?? (last && afterKey(last.key));
  }
  await mapConcurrent(longQueues, async (queue) =>
    depths.set(queue, await readDepth(store, queue, mayStart, pausedIn)),
  );
  return depths;
}

/** `keys` are consecutive ready entries without their values, and cover whole queues. */
async function addShortQueues(
  store: Store,
  keys: readonly Entry[],
  mayStart: MayStart,
  pausedIn: PausedTasksOf,
  depths: Map<string, QueueDepth>,
): Promise<void> {
  if (usesSmallSamples(store)) {
    const queues = keys.flatMap(({ key }) => parseReadyKey(key)?.queue ?? []);
    for (const [queue, { length }] of Map.groupBy(queues, (name) => name))
      depths.set(queue, withoutAges(length));
    return;
  }
  const [first, last] = [keys[0], keys.at(-1)];
  if (!first || !last) return;
  const { entries } = await store.range({ start: first.key, end: afterKey(last.key) });
  for (const [queue, tasks] of Map.groupBy(decodeWaiting(entries), (task) => task.queue)) {
    const counts = { waiting: tasks.length, waitingIdle: countIdle(tasks) };
    depths.set(queue, {
      ...counts,
      ...(await readAges(store, tasks, mayStart, await pausedIn(queue))),
      oldestExact: true,
    });
  }
}

/** Counts a queue's waiting tasks, and samples their ages. */
export async function readDepth(
  store: Store,
  queue: string,
  mayStart: MayStart,
  pausedIn: PausedTasksOf,
): Promise<QueueDepth> {
  const waiting = await countIn(store, readyRange(queue));
  if (waiting === 0) return NO_DEPTH;
  if (usesSmallSamples(store)) return withoutAges(waiting);
  const paused = await pausedIn(queue);
  const sample = (mayOmitValues: boolean) =>
    sampleDepth(store, queue, mayStart, paused, mayOmitValues && !paused);
  return { waiting, ...(await keysFirst(sample)) };
}

/**
 * Finds the ages and the idle tasks of a long queue. The sample has all tasks of a short subqueue.
 * Of each shard and each longer subqueue, the start of every level is read.
 */
async function sampleDepth(
  store: Store,
  queue: string,
  mayStart: MayStart,
  paused: PausedTasks | undefined,
  mayOmitValues: boolean,
) {
  const { subqueues, complete, keysOnly } = await sampleSubqueues(store, queue, mayOmitValues);
  const ranges: QueueRange[] = [
    ...shardsOf(queue).map(({ prefix }) => ({ prefix, keysOnly: false, limits: undefined })),
    ...subqueues
      .filter(({ hasMore }) => hasMore)
      .map(({ range, limits }) => ({ prefix: range.start, keysOnly, limits })),
  ];
  const inShortSubqueues = subqueues.flatMap(({ heads, hasMore, limits }) =>
    hasMore ? [] : decodeWaiting(heads, { keysOnly, limits }),
  );
  const oldest = await mapConcurrent(ranges, (range) => oldestOfLevels(store, range));
  const withIdle = ranges.filter((_, index) => oldest[index]?.some(({ idle }) => idle));
  const idleCounts = await mapConcurrent(withIdle, ({ prefix }) =>
    countIn(store, prefixRange(idlePrefix(prefix))),
  );
  const withPaused = ranges.filter((_, at) => oldest[at]?.some((task) => paused?.holdOf(task)));
  const others = await paused?.findOthers(withPaused.map(({ prefix }) => prefix));
  const sample = [...oldest.flat(), ...inShortSubqueues, ...(others?.tasks ?? [])];
  return {
    waitingIdle: idleCounts.reduce((sum, count) => sum + count, countIdle(inShortSubqueues)),
    ...(await readAges(store, sample, mayStart, paused)),
    oldestExact: complete && (others?.isComplete ?? true),
  };
}

function countIdle(tasks: readonly WaitingEntry[]): number {
  return tasks.filter(({ idle }) => idle).length;
}

async function readAges(
  store: Store,
  tasks: readonly WaitingEntry[],
  mayStart: MayStart,
  paused: PausedTasks | undefined,
) {
  const [oldest] = await readEarliest(store, tasks, "enqueuedAt");
  const unpaused = tasks.filter((task) => !paused?.holdOf(task));
  const startable = await oldestStartable(store, unpaused, mayStart);
  return {
    oldestAt: dateOf(oldest?.enqueuedAt),
    waitingSince: dateOf(startable?.readyAt),
    ...(oldest && unpaused.length === 0 && { onlyPaused: true as const }),
  };
}

/**
 * The task that has been ready for longest, among those that are not idle and that no limit holds
 * back. Checking limits costs reads, so the tasks are checked oldest first, in growing batches.
 */
async function oldestStartable(store: Store, tasks: readonly WaitingEntry[], mayStart: MayStart) {
  const byTime = (a: WaitingEntry, b: WaitingEntry) => Number(a.readyAt) - Number(b.readyAt);
  const rest = tasks.filter(({ idle, readyAt }) => !idle && readyAt !== undefined).sort(byTime);
  let best: WaitingEntry | undefined;
  for (let size = 1; rest[0]; size *= LIMIT_CHECKS_FACTOR) {
    if (best && byTime(best, rest[0]) <= 0) break;
    const batch = rest.splice(0, size);
    const canStart = await mayStart(batch.map(({ limits }) => limits));
    const startable = batch.filter((_, at) => canStart[at]);
    [best] = await readEarliest(store, best ? [best, ...startable] : startable, "readyAt");
  }
  return best;
}

/** A shard or a subqueue. With `keysOnly`, the values of its entries need not be read. */
interface QueueRange extends Pick<LimitedSubqueue, "limits"> {
  readonly prefix: string;
  readonly keysOnly: boolean;
}

/** The candidates for the oldest task of a shard or subqueue: the first tasks of each level. */
async function oldestOfLevels(store: Store, range: QueueRange): Promise<WaitingEntry[]> {
  const { prefix, keysOnly } = range;
  const end = prefixEnd(prefix);
  let start = prefix;
  const candidates: WaitingEntry[] = [];
  for (let levels = 0; levels < LEVELS_MAX; levels += 1) {
    const { entries, more } = await store.range({ start, end }, { limit: 1, keysOnly });
    const [first] = entries;
    if (!first) break;
    const isIdle = first.key.startsWith(idlePrefix(prefix));
    // The key prefix of this level: it ends with the one digit for the priority.
    const level = first.key.slice(0, (isIdle ? idlePrefix(prefix) : prefix).length + 1);
    const isEnough = !more || isSurelyOldest(decodeWaiting(entries, range)[0]);
    const heads = isEnough
      ? entries
      : (await store.range(prefixRange(level), { limit: LEVEL_HEAD_MAX, keysOnly })).entries;
    candidates.push(...decodeWaiting(heads, range));
    if (!more) break;
    start = prefixEnd(level);
  }
  return candidates;
}

/**
 * Whether no task behind the first of a level has been able to start for longer. One may have if
 * the first has limits, or is younger than its key says: a step has the position of its workflow.
 */
function isSurelyOldest(first: WaitingEntry | undefined): boolean {
  if (first?.readyAt === undefined || first.limits.length > 0) return false;
  return first.readyAt === timeOf(first.sequence);
}
