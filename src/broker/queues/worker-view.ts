/** The public views of live and lost workers, and the functions that build them from the store. */

import type { Revision, Store } from "../../store/store.ts";
import { LOST_RANGE } from "../../task/keys/keyspace.ts";
import { nameInId } from "../../task/keys/worker-name.ts";
import { awakeIn, type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { listRunning, type RunningList } from "../../task/read/running-view.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { decodeLost } from "../../task/records/process-records.ts";

/** A live worker. One that only calls `app.tasks.take` has concurrency 0 and no queues. */
export interface WorkerView {
  /**
   * A random id, after the worker's name if it was given one. It changes when the lease is lost.
   */
  readonly id: string;
  /** The name that it was given, else that of its host. */
  readonly name: string;
  readonly host: string;
  readonly pid: number;
  /** The version of etask that it runs. */
  readonly version: string;
  /** The version of your code that it runs. */
  readonly release?: string;
  readonly queues: readonly string[];
  /** Names of the tasks that it can run. */
  readonly kinds: readonly string[];
  /** Its present number of slots. */
  readonly concurrency: number;
  /**
   * Slots among these that are held by handlers whose attempts have ended. Restart the worker to
   * free them. Absent if there are none.
   */
  readonly hanging?: number;
  /** What has kept it from using a free slot for a second or more. */
  readonly obstacle?: ObstacleView;
  /** A notice in words, set if the worker has not renewed its lease for half its `leaseTtl`. */
  readonly silent?: string;
  /** The bounds within which it chooses its number of slots; `undefined` if that is fixed. */
  readonly scale: { readonly min: number; readonly max: number } | undefined;
  /** Spare capacity of its host; `undefined` if it takes no idle tasks, or has not measured yet. */
  readonly room: RoomView | undefined;
  /** Tasks that it runs now. */
  readonly running: number;
  /**
   * How many of the running tasks wait for steps and use no slot, as of a few seconds ago. Absent
   * if there are none.
   */
  readonly awake?: number;
  /** False if there were too many tasks to read; `running` is a lower bound then. */
  readonly runningExact: boolean;
  /** When the worker started, by its own clock. */
  readonly startedAt: Date;
  /** The revision at which it registered. */
  readonly revision: Revision;
}

/** Why a worker leaves a slot free while a task waits. */
export interface ObstacleView {
  /**
   * `beside-suspect`, `paused`, `queue-limit`, `limit`, `no-idle-host`, `no-space` or
   * `spare-place`.
   */
  readonly code: string;
  /** What the worker does because of it, as in "worker X …". */
  readonly text: string;
  /** Since when, by its own clock. */
  readonly at: Date;
}

/**
 * Spare capacity of a worker's host for idle tasks. The numbers date from the last change of `idle`
 * or `why`.
 */
export interface RoomView {
  /** Whether idle tasks are taken. */
  readonly idle: boolean;
  /** Why no idle tasks are taken, in words. */
  readonly why: readonly string[];
  /** Share of the worker's processors that other processes use, 0 to 1. */
  readonly cpu: number;
  /** Free share of the memory that the worker may use, 0 to 1. */
  readonly memoryFree: number;
  /** Share of the time in which other processes wait for disks, 0 to 1; absent if unknown. */
  readonly diskWait?: number;
  readonly eventLoopDelayMs: number;
  /** By the worker's clock. */
  readonly at: Date;
}

/** A worker that died while it ran tasks, or lost its lease. */
export interface LostWorkerView {
  readonly id: string;
  /** The name that it was given, else that of its host; its id if neither is known. */
  readonly name: string;
  /** The host and the process id are `undefined` if its rescuer had not seen the worker alive. */
  readonly host: string | undefined;
  readonly pid: number | undefined;
  /** When its tasks were put back. */
  readonly at: Date;
  /** Number of tasks that it ran. */
  readonly count: number;
  /** The ids of the first 20 of them; `app.tasks.get` tells what became of each. */
  readonly tasks: readonly string[];
  /** `stopping`: it had been told to stop. `crashed`: an unhandled error ended its process. */
  readonly how: "stopping" | "crashed" | undefined;
}

/** The workers that were lost in the last week, newest first. */
export async function listLostWorkers(store: Store): Promise<LostWorkerView[]> {
  const records = await readNamed(store, LOST_RANGE, decodeLost);
  const lost = [...records].map(([id, { host, pid, at, count, tasks, how }]) => {
    const name = nameInId(id) ?? host ?? id;
    return { id, name, host, pid, at: new Date(at), count, tasks, how };
  });
  return lost.sort((a, b) => b.at.getTime() - a.at.getTime());
}

/** Lists live workers in the order in which they registered. */
export async function listWorkers(store: Store): Promise<WorkerView[]> {
  const running = await listRunning(store);
  return viewWorkers(await readWorkers(store), running);
}

/** Builds the views of workers, with the number of tasks that each one runs. */
export function viewWorkers(workers: readonly LiveWorker[], running: RunningList): WorkerView[] {
  const tasksByWorker = Map.groupBy(running.tasks, ({ worker }) => worker);
  return workers.map((worker) => ({
    id: worker.id,
    name: nameInId(worker.id) ?? worker.host,
    host: worker.host,
    pid: worker.pid,
    version: worker.version,
    ...(worker.release && { release: worker.release }),
    queues: worker.queues,
    kinds: worker.kinds,
    concurrency: worker.concurrency,
    ...(worker.hanging && { hanging: worker.hanging }),
    ...(worker.obstacle && { obstacle: { ...worker.obstacle, at: new Date(worker.obstacle.at) } }),
    scale: worker.scale,
    room: worker.room && { ...worker.room, at: new Date(worker.room.at) },
    running: tasksByWorker.get(worker.id)?.length ?? 0,
    ...(worker.awake && { awake: awakeIn(worker) }),
    runningExact: running.complete,
    startedAt: new Date(worker.startedAt),
    revision: worker.revision,
  }));
}
