/**
 * Reads the load of queues for `app.queues`, the dashboard and diagnosis: their waiting and running
 * tasks, their workers and their settings.
 *
 * Most of the work is the *depth* of a queue: how many tasks wait, and for how long. Each pending
 * task has a key in the ready index. A queue's keys are spread over several *shards*, and tasks
 * with limits are in one *subqueue* for each combination of limits and keys. Within each of these,
 * keys are sorted by *level* (priority, with idle tasks last), and then by age.
 *
 * A short queue is read whole. Of a long one, the keys are counted, and the ages come from the
 * first tasks of each level in each shard and subqueue. The periodic diagnosis reads through a
 * store view with small samples (`usesSmallSamples`), and gets only counts.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { listAll } from "../../coordination/follower.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, firstOfEach, prefixEnd, prefixRange } from "../../store/range.ts";
import { sampleSize, usesSmallSamples } from "../../store/sampling.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { failedRange, nameOfKey, parseFailedKey, QUEUES_RANGE } from "../../task/keys/keyspace.ts";
import { isQueue, PRIORITY_MAX, takesFrom } from "../../task/keys/names.ts";
import { idlePrefix, parseReadyKey, readyRange, shardsOf } from "../../task/keys/ready-keys.ts";
import { type LiveWorker, readWorkers, slotsOf } from "../../task/read/live-workers.ts";
import { readOutlines } from "../../task/read/outline.ts";
import { listRunning, type RunningList } from "../../task/read/running-view.ts";
import { sampleScheduled } from "../../task/read/scheduled-sample.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { positionOf } from "../../task/records/position.ts";
import { decodeQueue, type QueueRecord } from "../../task/records/queue-record.ts";
import { type MayStart, mayStartAt } from "../limits/permits-of.ts";
import { type LimitedSubqueue, sampleSubqueues } from "../limits/subqueue-limits.ts";
import type { QueueCounts } from "./queue-counts.ts";
import { readQueueSettings, type StoredSettings } from "./queue-settings.ts";
import { earliest, keysFirst, timeOf, type WaitingEntry, waitingIn } from "./waiting-entry.ts";

/** Bounds the reads that look for queues with only failed or scheduled tasks. */
const READS_MAX = 50;
/** Tasks per read; one read covers several queues that have fewer. */
const PAGE = { full: 100, small: 20 };

/** Tasks read per priority to find the one that waits longest: steps may come before it. */
const LEVEL_HEAD_MAX = 32;

/** The number of levels: every priority, once for idle tasks and once for the others. */
const LEVELS_MAX = 2 * (PRIORITY_MAX + 1);

/** Number of tasks whose limits are checked first, and the factor by which it grows. */
const LIMIT_CHECKS_FIRST = 1;
const LIMIT_CHECKS_FACTOR = 16;
/** Most running tasks that are read for one queue. */
const RUNNING_MAX = 10_000;

/** A queue with its waiting tasks, its running tasks and its workers. */
export interface QueueLoad {
  readonly queue: string;
  /** Tasks that wait to be taken. Scheduled tasks are not among them. */
  readonly waiting: number;
  /** Those among them that wait for an idle host. */
  readonly waitingIdle: number;
  /** When the oldest waiting task was enqueued, or came back from a sleep or snooze. */
  readonly oldestAt: Date | undefined;
  /**
   * Since when a task has been ready to be taken, without those that wait for an idle host or a
   * limit.
   */
  readonly waitingSince: Date | undefined;
  /**
   * False if limits have too many keys to read all subqueues. Then `waitingIdle` is a lower bound,
   * and the true `oldestAt` and `waitingSince` may be earlier.
   */
  readonly oldestExact: boolean;
  /** Running tasks that were taken from this queue. */
  readonly running: number;
  /** False if there were too many tasks to read; `running` is a lower bound then. */
  readonly runningExact: boolean;
  /** Live workers that take tasks from it. */
  readonly workers: number;
  /** Slots of these workers, which their other queues share. */
  readonly slots: number;
  /** The pause of the queue, if it is paused. */
  readonly paused: PauseView | undefined;
  /** The settings for its tasks. */
  readonly settings: Omit<QueueRecord, "paused">;
  /** Revision of the last change of its pause or settings; 0 if there was none. */
  readonly revision: Revision;
}

/** A queue with its tasks by state, and its workers. */
export interface QueueView extends QueueLoad, QueueCounts {}

/** A pause: since when, by whom and why. */
export interface PauseView {
  readonly at: Date;
  readonly by: string | undefined;
  readonly reason: string | undefined;
}

/** Lists every queue that has unfinished or failed tasks, a live worker or settings, by name. */
export async function listQueues(store: Store, now: number): Promise<QueueLoad[]> {
  const running = await listRunning(store);
  return viewQueues(store, now, await readWorkers(store), running);
}

/** Like {@link listQueues}, for workers and running tasks that were read already. */
export async function viewQueues(
  store: Store,
  now: number,
  workers: readonly LiveWorker[],
  running: RunningList,
): Promise<QueueLoad[]> {
  const settings = await readSettings(store);
  const depths = await readDepths(store, mayStartAt(store, now));
  const names = new Set([
    ...depths.keys(),
    ...(usesSmallSamples(store) ? [] : await failedOrScheduledQueues(store, now)),
    ...[...settings].flatMap(([queue, { record }]) =>
      Object.keys(record).length > 0 ? [queue] : [],
    ),
    ...workers.flatMap(({ queues }) => queues.filter(isQueue)),
    ...running.tasks.map(({ queue }) => queue),
  ]);
  const viewOne = queueViewer(workers, running);
  return [...names]
    .sort()
    .map((queue) =>
      viewOne(queue, depths.get(queue) ?? NO_DEPTH, settings.get(queue) ?? NO_SETTINGS),
    );
}

/** One queue, even if it has nothing. */
export async function viewQueue(store: Store, queue: string, now: number): Promise<QueueLoad> {
  const workers = await readWorkers(store);
  const running = await listRunning(store, { queue, looks: RUNNING_MAX });
  const settings = await readQueueSettings(store, queue);
  const depth = await readDepth(store, queue, mayStartAt(store, now));
  return queueViewer(workers, running)(queue, depth, settings);
}

/** Returns the function that makes the view of a queue with these workers and running tasks. */
function queueViewer(workers: readonly LiveWorker[], running: RunningList) {
  const byQueue = groupBy(running.tasks, ({ queue }) => queue);
  return (queue: string, depth: Depth, { record, revision }: StoredSettings): QueueLoad => {
    const { paused, ...settings } = record;
    return {
      queue,
      ...depth,
      running: byQueue.get(queue)?.length ?? 0,
      runningExact: running.complete,
      workers: workers.filter(({ queues }) => takesFrom(queues, queue)).length,
      slots: slotsOf(workers, queue),
      paused: paused && { at: new Date(paused.at), by: paused.by, reason: paused.reason },
      settings,
      revision,
    };
  };
}

/** The settings of all queues that ever had any. */
async function readSettings(store: Store): Promise<Map<string, StoredSettings>> {
  const { entries } = await listAll(store, QUEUES_RANGE);
  const queues = entries.filter(({ key }) => isQueue(nameOfKey(key)));
  return new Map(
    queues.map((entry) => {
      const record = readOr(entry, decodeQueue) ?? {};
      return [nameOfKey(entry.key), { record, revision: entry.modRevision }];
    }),
  );
}

type Depth = Pick<
  QueueLoad,
  "waiting" | "waitingIdle" | "oldestAt" | "waitingSince" | "oldestExact"
>;

const NO_SETTINGS: StoredSettings = { record: {}, revision: 0 };
const NO_DEPTH: Depth = {
  waiting: 0,
  waitingIdle: 0,
  oldestAt: undefined,
  waitingSince: undefined,
  oldestExact: true,
};

/** A depth without ages. Diagnosis needs no more, so it reads only keys. */
function withoutAges(waiting: number): Depth {
  return { ...NO_DEPTH, waiting, oldestExact: false };
}

/**
 * Reads the depth of every queue that has waiting tasks, in one scan of the ready index. A queue
 * that ends within a page is short, and is read whole. If a page ends in the middle of a queue,
 * that queue is skipped, and sampled afterwards. Keys of other programs are ignored.
 */
async function readDepths(store: Store, mayStart: MayStart): Promise<Map<string, Depth>> {
  const reader = new PageReader(store);
  const depths = new Map<string, Depth>();
  const long: string[] = [];
  const limit = sampleSize(store, PAGE);
  const { end } = readyRange();
  for (let start: string | undefined = readyRange().start; start !== undefined; ) {
    const { entries, more } = await reader.range({ start, end }, { limit, keysOnly: true });
    const last = more ? entries.at(-1) : undefined;
    const longQueue = last && /^ready\/([^/]+)\//.exec(last.key)?.[1];
    const shortKeys = entries.filter(
      ({ key }) => longQueue === undefined || key < readyRange(longQueue).start,
    );
    if (usesSmallSamples(store)) {
      const queues = shortKeys.flatMap(({ key }) => parseReadyKey(key)?.queue ?? []);
      for (const [queue, own] of groupBy(queues, (name) => name))
        depths.set(queue, withoutAges(own.length));
    }
    const positions = usesSmallSamples(store) ? [] : await waitingAmong(store, shortKeys);
    for (const [queue, waiting] of groupBy(positions, (position) => position.queue)) {
      depths.set(queue, await depthOf(store, waiting, mayStart));
    }
    if (longQueue !== undefined) long.push(longQueue);
    start = longQueue === undefined ? last && afterKey(last.key) : readyRange(longQueue).end;
  }
  await mapConcurrent(long, async (queue) =>
    depths.set(queue, await readDepth(store, queue, mayStart)),
  );
  return depths;
}

/** Reads the tasks from the first of these keys to the last. */
async function waitingAmong(store: Store, keys: readonly Entry[]): Promise<WaitingEntry[]> {
  const [first, last] = [keys[0], keys.at(-1)];
  if (!first || !last) return [];
  const { entries } = await store.range({ start: first.key, end: afterKey(last.key) });
  return waitingIn(entries, false);
}

/** The depth of a queue of which all waiting tasks were read. */
async function depthOf(
  store: Store,
  waiting: readonly WaitingEntry[],
  mayStart: MayStart,
): Promise<Depth> {
  return {
    waiting: waiting.length,
    waitingIdle: idleIn(waiting),
    ...(await agesOf(store, waiting, mayStart)),
    oldestExact: true,
  };
}

function idleIn(waiting: readonly WaitingEntry[]): number {
  return waiting.filter(({ idle }) => idle).length;
}

async function agesOf(
  store: Store,
  waiting: readonly WaitingEntry[],
  mayStart: MayStart,
): Promise<Pick<Depth, "oldestAt" | "waitingSince">> {
  const [oldest] = await earliest(store, waiting, "enqueuedAt");
  const next = await firstToTake(store, waiting, mayStart);
  return { oldestAt: dateOf(oldest?.enqueuedAt), waitingSince: dateOf(next?.readyAt) };
}

function dateOf(at: number | undefined): Date | undefined {
  return at === undefined ? undefined : new Date(at);
}

/**
 * The task that has been ready for longest, among those that are not idle and that no limit holds
 * back. Checking limits costs reads, so the tasks are checked oldest first, in growing batches.
 */
async function firstToTake(
  store: Store,
  waiting: readonly WaitingEntry[],
  mayStart: MayStart,
): Promise<WaitingEntry | undefined> {
  const byTime = (a: WaitingEntry, b: WaitingEntry) => Number(a.readyAt) - Number(b.readyAt);
  const rest = waiting.filter(({ idle, readyAt }) => !idle && readyAt !== undefined).sort(byTime);
  let found: WaitingEntry[] = [];
  for (let size = LIMIT_CHECKS_FIRST; rest[0]; size *= LIMIT_CHECKS_FACTOR) {
    if (found[0] && byTime(found[0], rest[0]) <= 0) break;
    const some = rest.splice(0, size);
    const canStart = await mayStart(some.map(({ limits }) => limits));
    found = await earliest(store, [...found, ...some.filter((_, at) => canStart[at])], "readyAt");
  }
  return found[0];
}

/** Counts a queue's waiting tasks, and samples their ages. */
async function readDepth(store: Store, queue: string, mayStart: MayStart): Promise<Depth> {
  const count = await countIn(store, readyRange(queue));
  if (count === 0) return NO_DEPTH;
  if (usesSmallSamples(store)) return withoutAges(count);
  // `keysFirst` tries the cheaper way of reading only keys, and repeats with values if that fails.
  const depth = await keysFirst((prefersKeys) => sampleDepth(store, queue, mayStart, prefersKeys));
  return { waiting: count, ...depth };
}

/**
 * Finds the ages and the idle tasks of a long queue. A short subqueue is known completely from its
 * sample (`heads`). Of each shard and each `long` subqueue, the start of every level is read.
 */
async function sampleDepth(
  store: Store,
  queue: string,
  mayStart: MayStart,
  prefersKeys: boolean,
): Promise<Omit<Depth, "waiting">> {
  const { subqueues, complete, keysOnly } = await sampleSubqueues(store, queue, prefersKeys);
  const ranges: QueueRange[] = [
    ...shardsOf(queue).map(({ prefix }) => ({ prefix, keysOnly: false, limits: undefined })),
    ...subqueues
      .filter(({ long }) => long)
      .map(({ range, limits }) => ({ prefix: range.start, keysOnly, limits })),
  ];
  const inShortSubqueues = subqueues.flatMap(({ heads, long, limits }) =>
    long ? [] : waitingIn(heads, keysOnly, limits),
  );
  const oldest = await mapConcurrent(ranges, (range) => oldestOfLevels(store, range));
  const idle = await mapConcurrent([...ranges.entries()], async ([index, { prefix }]) =>
    oldest[index]?.some(({ idle: isIdle }) => isIdle)
      ? countIn(store, prefixRange(idlePrefix(prefix)))
      : 0,
  );
  return {
    waitingIdle: idle.reduce((sum, each) => sum + each, idleIn(inShortSubqueues)),
    ...(await agesOf(store, [...oldest.flat(), ...inShortSubqueues], mayStart)),
    oldestExact: complete,
  };
}

/** A shard or a subqueue. With `keysOnly`, the values of its entries need not be read. */
interface QueueRange extends Pick<LimitedSubqueue, "limits"> {
  readonly prefix: string;
  readonly keysOnly: boolean;
}

/**
 * The candidates for the oldest task of a shard or subqueue: the first task of each level. Keys are
 * in the order of age, except that a step has the position of its workflow. So if the first task
 * may have become ready later than its key says, the tasks behind it are read too.
 */
async function oldestOfLevels(
  store: Store,
  { prefix, keysOnly, limits }: QueueRange,
): Promise<WaitingEntry[]> {
  const end = prefixEnd(prefix);
  let start = prefix;
  const found: WaitingEntry[] = [];
  for (let levels = 0; levels < LEVELS_MAX; levels += 1) {
    const { entries, more } = await store.range({ start, end }, { limit: 1, keysOnly });
    const [first] = entries;
    if (!first) break;
    const idle = first.key.startsWith(idlePrefix(prefix));
    // The key prefix of this level: it ends with the one digit for the priority.
    const level = first.key.slice(0, (idle ? idlePrefix(prefix) : prefix).length + 1);
    const isEnough = !more || hasWaitedLongest(waitingIn(entries, keysOnly, limits)[0]);
    const own = isEnough
      ? entries
      : (await store.range(prefixRange(level), { limit: LEVEL_HEAD_MAX, keysOnly })).entries;
    found.push(...waitingIn(own, keysOnly, limits));
    if (!more) break;
    start = prefixEnd(level);
  }
  return found;
}

/** Whether a task could start at the time in its key, so that none behind it has waited longer. */
function hasWaitedLongest(task: WaitingEntry | undefined): boolean {
  if (task?.readyAt === undefined || task.limits.length > 0) return false;
  return task.readyAt === timeOf(task.sequence);
}

/** The queues of failed tasks, and of a sample of scheduled ones, which have no index by queue. */
async function failedOrScheduledQueues(store: Store, now: number): Promise<string[]> {
  const [failed, { due }] = await Promise.all([
    firstOfEach(new PageReader(store), failedRange(), READS_MAX),
    sampleScheduled(store, now, READS_MAX),
  ]);
  const withoutQueue = due.filter(({ spec, queue }) => !spec && queue === undefined);
  const started = new Map(withoutQueue.map(({ name, id }) => [name, id]));
  const tasks = await readOutlines(store, [...started.values()]);
  return [
    ...failed.flatMap(({ key }) => parseFailedKey(key)?.queue ?? []),
    ...due.flatMap(({ spec, queue }) => spec?.queue ?? queue ?? []),
    ...tasks.flatMap((task) => (task ? positionOf(task.spec, task.state).queue : [])),
  ];
}
