/**
 * Reads workers, running tasks and queues together, for the dashboard and `etask tasks why`. The
 * views of workers and of queues both need the running tasks, which are read only once here.
 */

import type { Store } from "../../store/store.ts";
import { type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import type { PausedTypes } from "../../task/read/paused-types.ts";
import { listRunning, type RunningList } from "../../task/read/running-view.ts";
import { type QueueLoad, viewQueues } from "./queue-view.ts";
import { viewWorkers, type WorkerView } from "./worker-view.ts";

export type { LiveWorker, RunningList };

/** The queues, the live workers and the running tasks. */
export interface WorkView {
  readonly running: RunningList;
  /** Read after the running tasks: a worker that is missing here is gone. */
  readonly workers: readonly LiveWorker[];
  readonly queues: readonly QueueLoad[];
  readonly pausedTypes: PausedTypes;
}

/** Reads the live workers and the tasks that they run. */
export async function viewWorkersWork(
  store: Store,
): Promise<{ readonly workers: readonly WorkerView[]; readonly running: RunningList }> {
  const running = await listRunning(store);
  return { running, workers: viewWorkers(await readWorkers(store), running) };
}

/** Reads queues, workers and running tasks and shares the reads between them. */
export async function viewWork(store: Store, now: number): Promise<WorkView> {
  const running = await listRunning(store);
  const workers = await readWorkers(store);
  return { running, workers, ...(await viewQueues(store, now, workers, running)) };
}
