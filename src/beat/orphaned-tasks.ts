/**
 * Finds orphaned tasks: running tasks that no live worker has. Either their worker is gone, or its
 * in-flight list (`hand/`) does not name them. Rescuers find only listed tasks, and no index has
 * the others, so the search reads all tasks. `doctor` and `store repair` share it; the Beat has
 * `damage-scan.ts`.
 */

import type { Runtime } from "../base/async/loop.ts";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { idPrefixAt } from "../base/time/ids.ts";
import { inFlightKeyOf, isUnlisted, listsTask, relist } from "../broker/moves/relist.ts";
import { isReclaimed } from "../broker/moves/rescue-grace.ts";
import { rescueWorker } from "../broker/moves/rescue-worker.ts";
import type { KeyRange } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { taskKey, tasksRange, workerKey } from "../task/keys/keyspace.ts";
import type { TasksRead } from "../task/read/read-tasks.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";

/** A search begins at the ids that were generated this long ago: most running tasks are newer. */
const RECENT_MS = 600_000;

/** A running task that no live worker has. */
export interface OrphanedTask {
  readonly id: string;
  readonly worker: string;
  /** Whether rescuers find it by themselves. */
  readonly isListed: boolean;
}

/** The ranges of all tasks, in the order in which to search them. */
export function searchRanges(now: number): [recent: KeyRange, older: KeyRange] {
  const { start, end } = tasksRange("");
  const recent = tasksRange(idPrefixAt(now - RECENT_MS)).start;
  return [
    { start: recent, end },
    { start, end: recent },
  ];
}

/** The orphaned tasks on a page. Only running tasks cost further reads. */
export async function orphansIn(store: Store, { groups }: TasksRead): Promise<OrphanedTask[]> {
  const reads = new Map<string, Promise<Entry | undefined>>();
  const getOnce = (key: string) => {
    if (!reads.has(key)) reads.set(key, store.get(key));
    return reads.get(key);
  };
  const running = groups.flatMap(({ id, entries }) => {
    const entry = entries.find(({ key }) => key === taskKey(id, "state"));
    const state = entry && mayBeRunning(entry) ? readOr(entry, decodeState) : undefined;
    return entry && state?.state === "running" ? [{ id, state, revision: entry.modRevision }] : [];
  });
  const found = await mapConcurrent(running, async ({ id, state, revision }) => {
    const { worker } = state;
    if (worker === undefined) return [];
    if (listsTask(await getOnce(inFlightKeyOf(state)), id)) {
      const isAlive = (await getOnce(workerKey(worker))) || (await isReclaimed(store, state));
      return isAlive ? [] : [{ id, worker, isListed: true }];
    }
    return (await isUnlisted(store, id, state, revision)) ? [{ id, worker, isListed: false }] : [];
  });
  return found.flat();
}

/** Saves decoding the results of all ended tasks. */
function mayBeRunning({ value }: Entry): boolean {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).includes('"running"');
}

/** Hands orphaned tasks to the ordinary rescue, and runs that for the workers that are gone. */
export async function rescueOrphans(
  store: Store,
  runtime: Runtime,
  orphans: readonly OrphanedTask[],
): Promise<void> {
  for (const { id, isListed } of orphans) if (!isListed) await relist(store, id);
  // The store may just have been away, so a worker gets its time to reclaim what it still runs.
  const startedAt = runtime.clock.monotonic();
  const sinceOutageMs = () => runtime.clock.monotonic() - startedAt;
  const { signal } = new AbortController();
  for (const worker of new Set(orphans.map((orphan) => orphan.worker))) {
    const who = { worker, by: "store-repair", sinceOutageMs };
    let waitMs = await rescueWorker(store, runtime, who, signal);
    while (waitMs !== undefined && Number.isFinite(waitMs)) {
      await runtime.clock.sleep(waitMs);
      waitMs = await rescueWorker(store, runtime, who, signal);
    }
  }
}
