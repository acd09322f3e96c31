import { listAll } from "../../coordination/follower.ts";
import type { Revision, Store } from "../../store/store.ts";
import { nameOfKey, WORKERS_RANGE } from "../keys/keyspace.ts";
import { takesFrom } from "../keys/names.ts";
import type { WorkerRecord } from "../records/process-records.ts";
import { decodeWorker } from "../records/process-records.ts";
import { readOr } from "./task-reader.ts";

/** A worker's record with its id and the revision at which it registered. */
export interface LiveWorker extends WorkerRecord {
  readonly id: string;
  readonly revision: Revision;
}

/** The records of all live workers, in the order in which they registered. */
export async function readWorkers(store: Store): Promise<LiveWorker[]> {
  const { entries } = await listAll(store, WORKERS_RANGE);
  return entries
    .flatMap((entry) => {
      const record = readOr(entry, decodeWorker);
      const { key, createRevision } = entry;
      return record ? [{ ...record, id: nameOfKey(key), revision: createRevision }] : [];
    })
    .sort((a, b) => a.revision - b.revision);
}

/** The task types that at least one of these workers has. */
export function kindsKnownTo(workers: readonly Pick<LiveWorker, "kinds">[]): ReadonlySet<string> {
  return new Set(workers.flatMap(({ kinds }) => kinds));
}

/** Most tasks of a queue that its workers can run at once. */
export function slotsOf(
  workers: readonly Pick<LiveWorker, "queues" | "concurrency" | "hanging">[],
  queue: string,
): number {
  return workers
    .filter(({ queues }) => takesFrom(queues, queue))
    .reduce((sum, { concurrency, hanging = 0 }) => sum + Math.max(0, concurrency - hanging), 0);
}

/** How many of a worker's running tasks wait for steps, and so use no slot. */
export function awakeIn({ awake = {} }: Pick<LiveWorker, "awake">): number {
  return Object.values(awake).reduce((sum, count) => sum + count, 0);
}
