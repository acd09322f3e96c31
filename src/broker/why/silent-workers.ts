/**
 * Finds workers that are probably dead, although they are still registered.
 *
 * A worker stays registered until its lease expires, and a live worker renews the lease after a
 * third of its time to live. A worker is "silent" if half of that time has passed without a
 * renewal. Reading a lease costs one store call per worker, so callers pass only the workers in
 * doubt. A store without `leaseTimes` cannot tell, and then no worker counts as silent.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { ageText } from "../../base/time/duration.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreDeniedError } from "../../store/store-errors.ts";
import { nameOfKey, reclaimedKey, WORKERS_RANGE, workerKey } from "../../task/keys/keyspace.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeWorker } from "../../task/records/process-records.ts";

/** Most workers that are read to explain one task. */
const READS_MAX = 20;

/** A worker whose lease renewal is overdue. */
export interface SilentWorker {
  readonly id: string;
  /** Its host and process. */
  readonly location: string;
  readonly silentMs: number;
  /** Until its lease expires. */
  readonly leftMs: number;
}

/** The silent workers among these registrations, sorted by the time left on their leases. */
async function silentAmong(
  { leaseTimes }: Store,
  entries: readonly (Entry | undefined)[],
): Promise<SilentWorker[]> {
  const found = await mapConcurrent(entries, async (entry) => {
    if (entry?.lease === undefined) return [];
    const time = await leaseTimes?.read(entry.lease).catch((error: unknown) => {
      // A role that may read only the keys still gets the rest of its answer.
      if (error instanceof StoreDeniedError) return undefined;
      throw error;
    });
    if (!time || time.leftMs > time.ttlMs / 2) return [];
    const record = readOr(entry, decodeWorker);
    if (!record) return [];
    const { ttlMs, leftMs } = time;
    const worker = { ...record, id: nameOfKey(entry.key) };
    return [{ id: worker.id, location: locationText(worker), silentMs: ttlMs - leftMs, leftMs }];
  });
  return found.flat().sort((a, b) => a.leftMs - b.leftMs);
}

/** All silent workers, if the store can tell. */
export async function listSilent(store: Store): Promise<SilentWorker[]> {
  return store.leaseTimes ? silentAmong(store, (await listAll(store, WORKERS_RANGE)).entries) : [];
}

/** Adds a notice to the views of workers that are silent. */
export async function withSilence<View extends { readonly id: string }>(
  store: Store,
  views: readonly View[],
): Promise<(View & { readonly silent?: string })[]> {
  const silent = new Map((await listSilent(store)).map((worker) => [worker.id, worker]));
  return views.map((view) => {
    const worker = silent.get(view.id);
    if (!worker) return view;
    return { ...view, silent: `The ${silenceText(worker)}. ${releaseText(worker)}.` };
  });
}

/** One of these workers that is silent, if the store can tell. */
export async function findSilent(
  store: Store,
  workers: readonly string[],
): Promise<SilentWorker | undefined> {
  if (!store.leaseTimes) return undefined;
  const ids = [...new Set(workers)].slice(0, READS_MAX);
  return (await silentAmong(store, await mapConcurrent(ids, (id) => store.get(workerKey(id)))))[0];
}

/** One of these workers whose lease has ended, and which has not reclaimed its tasks. */
export async function findGone(
  store: Store,
  workers: readonly string[],
): Promise<string | undefined> {
  const ids = [...new Set(workers)].slice(0, READS_MAX);
  const found = await mapConcurrent(
    ids,
    async (id) => (await store.get(workerKey(id))) ?? store.get(reclaimedKey(id)),
  );
  return ids.find((_, index) => !found[index]);
}

/** Describes a silent worker. The caller puts "The" or "Its" in front. */
export function silenceText({ location, silentMs }: SilentWorker): string {
  return `worker on ${location} has not renewed its lease for ${ageText(silentMs)}, and may be dead`;
}

/** A sentence that says when the worker's tasks will return. */
export function releaseText(worker: SilentWorker): string {
  return expiryText(worker, "its tasks and permits are released");
}

/** A sentence that says when `outcome` will happen. */
export function expiryText({ leftMs }: SilentWorker, outcome: string): string {
  return `Unless the worker recovers, ${outcome} in about ${ageText(Math.max(1_000, leftMs))}`;
}
