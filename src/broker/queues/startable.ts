/**
 * Estimates how many slots a queue could use, for autoscalers (`probe/scale.ts`). That demand is
 * the sum of three numbers: the running tasks that occupy a slot, the waiting tasks that could
 * start now, and the scheduled tasks that come due soon.
 *
 * Waiting tasks without limits could all start. Tasks with limits, which are in subqueues, count
 * only as far as there are free permits. Idle tasks, which run only on spare capacity, never count.
 * Nor do tasks that wait for a paused type. Only reading a queue tells them from the others.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { countIn, pagesOf } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { dueRange } from "../../task/keys/keyspace.ts";
import { allSubqueuesRange } from "../../task/keys/limit-keys.ts";
import { idlePrefix, parseReadyKey, readyRange, shardsOf } from "../../task/keys/ready-keys.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readPausedTypes } from "../../task/read/paused-types.ts";
import { readOr, readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { decodeDue } from "../../task/records/decode.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { readPermitCache } from "../limits/permits-of.ts";
import { sampleSubqueues } from "../limits/subqueue-limits.ts";
import type { SampledSubqueue } from "../limits/subqueue-sample.ts";
import type { PausedTasks } from "./paused-tasks.ts";
import type { QueueLoad } from "./queue-view.ts";
import { decodeWaiting } from "./waiting-entry.ts";

/** Maximum number of scheduled tasks to read, across all queues. */
const SOON_READS_MAX = 50_000;
/** Most waiting tasks that are read of a queue with paused tasks. */
const WAITING_READS_MAX = 500_000;
/** Counting stops here, because no fleet of workers has this many slots. */
const STARTABLE_MAX = 10_000;

/** How many tasks could start. */
export interface Startable {
  readonly count: number;
  /** False if not all tasks were read; `count` is a lower bound then. */
  readonly exact: boolean;
}

/**
 * Counts the waiting tasks that could start now given enough slots, excluding idle tasks. Returns
 * at least 1 if any task is blocked by a limit, so that a worker stays available for it.
 */
export async function startableNow(
  store: Store,
  view: Pick<QueueLoad, "queue" | "waiting" | "waitingIdle">,
  now: number,
  paused: PausedTasks | undefined,
): Promise<Startable> {
  const { queue, waiting, waitingIdle } = view;
  if (paused) return startableBesidePaused(store, queue, now, paused);
  if ((await countIn(store, allSubqueuesRange(queue))) === 0) {
    return { count: waiting - waitingIdle, exact: true };
  }
  const counts = await mapConcurrent(shardsOf(queue), ({ prefix }) =>
    // Idle tasks sort last in a shard, so this range has all the others.
    countIn(store, { start: prefix, end: idlePrefix(prefix) }),
  );
  const withoutLimits = counts.reduce((sum, count) => sum + count, 0);
  const { count, exact } = await startableWithLimits(store, queue, now);
  return { count: Math.max(1, withoutLimits + count), exact };
}

async function startableBesidePaused(
  store: Store,
  queue: string,
  now: number,
  paused: PausedTasks,
): Promise<Startable> {
  const limited: { limits: readonly LimitRecord[]; count: number }[] = [];
  let [withoutLimits, scanned, isComplete] = [0, 0, true];
  for await (const { entries, more } of pagesOf(new PageReader(store), readyRange(queue))) {
    for (const task of decodeWaiting(entries)) {
      if (task.idle || paused.holdOf(task)) continue;
      if (task.limits.length > 0) limited.push({ limits: task.limits, count: 1 });
      else withoutLimits += 1;
    }
    scanned += entries.length;
    isComplete = !more;
    if (withoutLimits >= STARTABLE_MAX || scanned >= WAITING_READS_MAX) break;
  }
  const { count, exact } = await countPermitted(store, limited, now);
  // One worker stays for tasks that a limit blocks, or that may be among the unread ones.
  const least = limited.length > 0 || !isComplete ? 1 : 0;
  return { count: Math.max(least, withoutLimits + count), exact: exact && isComplete };
}

/** How many scheduled tasks of a queue come due by `until`, without those of paused types. */
export async function startableSoon(
  store: Store,
  queue: string,
  until: number,
): Promise<Startable> {
  const { pauses } = await readPausedTypes(store);
  const queueOf = async (entry: Entry, store: Store): Promise<string | undefined> => {
    const due = readOr(entry, decodeDue);
    if (due && pauses.has(due.name)) return undefined;
    const named = due?.spec?.queue ?? due?.queue;
    if (!due || named !== undefined) return named;
    const task = await readTask(store, due.id);
    return task && viewOf(task).queue;
  };
  let [count, scanned] = [0, 0];
  for await (const { entries, more } of pagesOf(new PageReader(store), dueRange(until))) {
    count += (await readBounded(store, entries, queueOf)).filter((each) => each === queue).length;
    scanned += entries.length;
    if (more && scanned >= SOON_READS_MAX) return { count, exact: false };
  }
  return { count, exact: true };
}

/** Counts the tasks with limits that could get their permits now, excluding idle tasks. */
async function startableWithLimits(store: Store, queue: string, now: number): Promise<Startable> {
  const { subqueues, complete } = await sampleSubqueues(store, queue);
  const waiting = await mapConcurrent(subqueues, async (subqueue) => {
    const { limits } = subqueue;
    return limits ? [{ limits, count: await lengthOf(store, subqueue) }] : [];
  });
  const { count, exact } = await countPermitted(store, waiting.flat(), now);
  return { count, exact: exact && complete };
}

/** Counts how many tasks could get their permits now, given how many wait for which limits. */
async function countPermitted(
  store: Store,
  waiting: readonly { readonly limits: readonly LimitRecord[]; readonly count: number }[],
  now: number,
): Promise<Startable> {
  const allLimits = waiting.flatMap(({ limits }) => limits);
  // The permits are reserved only in this in-memory copy, to simulate the starts.
  const cache = await readPermitCache(store, allLimits);
  let startable = 0;
  for (const { limits, count } of waiting) {
    for (let task = 0; task < count && cache.reserve(limits, now); task += 1) {
      if (startable === STARTABLE_MAX) return { count: startable, exact: false };
      startable += 1;
    }
  }
  return { count: startable, exact: true };
}

/** The number of a subqueue's tasks that are not idle. */
function lengthOf(store: Store, { range, heads, hasMore }: SampledSubqueue) {
  if (hasMore) return countIn(store, { start: range.start, end: idlePrefix(range.start) });
  return heads.filter(({ key }) => !parseReadyKey(key)?.idle).length;
}

/**
 * Counts the running tasks that occupy a slot; a workflow that is waiting for steps does not. This
 * is an estimate, because workers report their waiting workflows only every few seconds.
 */
export async function runningInSlots(
  store: Store,
  { queue, running }: Pick<QueueLoad, "queue" | "running">,
): Promise<number> {
  // `awake` counts, by queue, the workflows that a worker keeps in memory while they wait.
  const reported = (await readWorkers(store)).flatMap(({ awake = {} }) => Object.entries(awake));
  const awake = reported.reduce((sum, [name, count]) => (name === queue ? sum + count : sum), 0);
  return Math.max(0, running - awake);
}
