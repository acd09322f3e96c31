/**
 * Lists running tasks. There is no index of them. The workers' in-flight lists name them, but also
 * tasks that have ended since, so each task's state is checked.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Entry, Store } from "../../store/store.ts";
import { inFlightKey, inFlightRange, taskKey, workerOfInFlightKey } from "../keys/keyspace.ts";
import { decodeInFlight, decodeState } from "../records/decode.ts";
import { readOr } from "./task-reader.ts";

/** Most tasks checked by default; each costs a read. */
export const RUNNING_READS_MAX = 2_000;

/** A running task. */
export interface RunningTask {
  readonly id: string;
  /** The worker that took it, which may have died since. */
  readonly worker: string;
  /** The queue it was taken from. */
  readonly queue: string;
  readonly attempt: number;
  /** When it was taken, by the worker's clock. */
  readonly takenAt: Date | undefined;
}

/** The result of {@link listRunning}. */
export interface RunningList {
  readonly tasks: readonly RunningTask[];
  /** Whether these are all; false if there were more tasks to check than allowed. */
  readonly complete: boolean;
}

interface InFlightTask {
  readonly listKey: string;
  readonly worker: string;
  readonly queue: string;
  readonly id: string;
}

/**
 * Lists running tasks, optionally only of one worker or from one queue. `looks` is the most states
 * to read. Tasks begin and end meanwhile, so for a snapshot pass a store at one revision.
 */
export async function listRunning(
  store: Store,
  options: { worker?: string; queue?: string; looks?: number } = {},
): Promise<RunningList> {
  const { worker, queue, looks = RUNNING_READS_MAX } = options;
  const lists = await listAll(store, inFlightRange(worker));
  const candidates = lists.entries
    .flatMap(tasksInList)
    .filter((each) => queue === undefined || each.queue === queue);
  const found = await mapConcurrent(candidates.slice(0, looks), (each) =>
    readIfRunning(store, each),
  );
  return {
    tasks: found.filter((task) => task !== undefined),
    complete: candidates.length <= looks,
  };
}

/** The ids of the tasks that may be running, in all queues or in these. Some may have ended. */
export async function listInFlightIds(
  store: Store,
  queues?: readonly string[],
): Promise<readonly string[]> {
  const { entries } = await listAll(store, inFlightRange());
  const tasks = entries.flatMap(tasksInList);
  return tasks.filter(({ queue }) => queues?.includes(queue) ?? true).map(({ id }) => id);
}

function tasksInList(entry: Entry): InFlightTask[] {
  const worker = workerOfInFlightKey(entry.key);
  const record = worker === undefined ? undefined : readOr(entry, decodeInFlight);
  if (worker === undefined || record === undefined) return [];
  return Object.entries(record.queues).flatMap(([queue, ids]) =>
    ids.map((id) => ({ listKey: entry.key, worker, queue, id })),
  );
}

async function readIfRunning(
  store: Store,
  { listKey, worker, queue, id }: InFlightTask,
): Promise<RunningTask | undefined> {
  const entry = await store.get(taskKey(id, "state"));
  const state = entry && readOr(entry, decodeState);
  if (state?.state !== "running" || state.worker !== worker) return undefined;
  // `state.hand` is the number of the batch in which the task was last taken. An older list of the
  // same worker may name the task too, and must not count it twice.
  if (state.hand === undefined || inFlightKey(worker, state.hand) !== listKey) return undefined;
  const takenAt = state.takenAt === undefined ? undefined : new Date(state.takenAt);
  return { id, worker, queue, attempt: state.attempt, takenAt };
}
