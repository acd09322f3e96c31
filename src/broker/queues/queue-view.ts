/**
 * Reads the load of queues for `app.queues`, the dashboard and diagnosis: their waiting tasks
 * (`queue-depth.ts`), their running tasks, their workers and their settings.
 */

import { listAll } from "../../coordination/follower.ts";
import { usesSmallSamples } from "../../store/sampling.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { nameOfKey, PAUSED_TYPES_KEY, QUEUES_RANGE } from "../../task/keys/keyspace.ts";
import { isQueue, takesFrom } from "../../task/keys/names.ts";
import { type LiveWorker, readWorkers, slotsOf } from "../../task/read/live-workers.ts";
import { type PausedTypes, pausedTypesIn } from "../../task/read/paused-types.ts";
import { listRunning, type RunningList } from "../../task/read/running-view.ts";
import { readOr } from "../../task/read/task-reader.ts";
import {
  decodeQueue,
  type PauseRecord,
  type QueueRecord,
} from "../../task/records/queue-record.ts";
import { mayStartAt } from "../limits/permits-of.ts";
import { type PausedTasksOf, pausedTasksIn } from "./paused-tasks.ts";
import { type QueueCounts, scheduledOrFailedQueues } from "./queue-counts.ts";
import { NO_DEPTH, readDepth, readDepths } from "./queue-depth.ts";
import { readQueueSettings, type StoredSettings } from "./queue-settings.ts";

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
   * Since when a task has been ready to be taken, without those that wait for an idle host, a
   * limit or a paused task type.
   */
  readonly waitingSince: Date | undefined;
  /**
   * False if limits have too many keys to read all subqueues, or too many tasks are paused. Then
   * `waitingIdle` is a lower bound, and the true `oldestAt` and `waitingSince` may be earlier.
   */
  readonly oldestExact: boolean;
  /** All waiting tasks wait for a paused task type; unless `oldestExact`, all that were read. */
  readonly onlyPaused?: true | undefined;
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
  readonly settings: Omit<QueueRecord, "paused" | "typesAt">;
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

/** The view of a stored pause. */
export function pauseViewOf(pause: PauseRecord | undefined): PauseView | undefined {
  return pause && { at: new Date(pause.at), by: pause.by, reason: pause.reason };
}

/** Lists every queue that has unfinished or failed tasks, a live worker or settings, by name. */
export async function listQueues(store: Store, now: number): Promise<QueueLoad[]> {
  const running = await listRunning(store);
  return (await viewQueues(store, now, await readWorkers(store), running)).queues;
}

/**
 * Like {@link listQueues}, for workers and running tasks that were read already. The paused task
 * types come with the settings of the queues.
 */
export async function viewQueues(
  store: Store,
  now: number,
  workers: readonly LiveWorker[],
  running: RunningList,
): Promise<{ readonly queues: QueueLoad[]; readonly pausedTypes: PausedTypes }> {
  const { entries } = await listAll(store, QUEUES_RANGE);
  const settings = settingsIn(entries);
  const pausedTypes = pausedTypesIn(entries.find(({ key }) => key === PAUSED_TYPES_KEY));
  const depths = await readDepths(store, now, pausedTasksIn(store, pausedTypes));
  const configured = [...settings].filter(([, { record }]) =>
    Object.keys(record).some((field) => field !== "typesAt"),
  );
  const names = new Set([
    ...depths.keys(),
    ...(usesSmallSamples(store) ? [] : await scheduledOrFailedQueues(store, now)),
    ...configured.map(([queue]) => queue),
    ...workers.flatMap(({ queues }) => queues.filter(isQueue)),
    ...running.tasks.map(({ queue }) => queue),
  ]);
  const viewOne = queueViewer(workers, running);
  const queues = [...names]
    .sort()
    .map((queue) => viewOne(queue, depths.get(queue), settings.get(queue)));
  return { queues, pausedTypes };
}

/** One queue, even if it has nothing. */
export async function viewQueue(
  store: Store,
  queue: string,
  now: number,
  pausedIn: PausedTasksOf = pausedTasksIn(store),
): Promise<QueueLoad> {
  const [workers, running, settings, depth] = await Promise.all([
    readWorkers(store),
    listRunning(store, { queue, looks: RUNNING_MAX }),
    readQueueSettings(store, queue),
    readDepth(store, queue, mayStartAt(store, now), pausedIn),
  ]);
  return queueViewer(workers, running)(queue, depth, settings);
}

/** Returns the function that makes the view of a queue with these workers and running tasks. */
function queueViewer(workers: readonly LiveWorker[], running: RunningList) {
  const byQueue = Map.groupBy(running.tasks, ({ queue }) => queue);
  return (queue: string, depth = NO_DEPTH, stored?: StoredSettings): QueueLoad => {
    const record: QueueRecord = stored?.record ?? {};
    const { paused, typesAt: _notASetting, limit: _shownAmongLimits, ...settings } = record;
    return {
      queue,
      ...depth,
      running: byQueue.get(queue)?.length ?? 0,
      runningExact: running.complete,
      workers: workers.filter(({ queues }) => takesFrom(queues, queue)).length,
      slots: slotsOf(workers, queue),
      paused: pauseViewOf(paused),
      settings,
      revision: stored?.revision ?? 0,
    };
  };
}

/** The settings of all queues that ever had any. */
function settingsIn(entries: readonly Entry[]): Map<string, StoredSettings> {
  const queues = entries.filter(({ key }) => isQueue(nameOfKey(key)));
  return new Map(
    queues.map((entry) => {
      const record = readOr(entry, decodeQueue) ?? {};
      return [nameOfKey(entry.key), { record, revision: entry.modRevision }];
    }),
  );
}
