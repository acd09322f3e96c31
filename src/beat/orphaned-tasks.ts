/**
 * Finds and repairs orphaned tasks: tasks whose state is `running`, but which no live worker has.
 * `etask doctor` and `etask store repair` use this; the Beat has its own search, `damage-scan.ts`.
 *
 * A task is orphaned either because its worker is gone and nobody has rescued it yet, or because it
 * is on no in-flight list: the records in which a worker lists its running tasks, so that they can
 * be recovered if it dies. No index has the unlisted ones, so the search reads all tasks.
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
  /** Whether its worker's in-flight list names it, so that an ordinary rescue finds it. */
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

/** The orphaned tasks in one page of task records. Only running tasks cost further reads. */
export async function orphansIn(store: Store, { groups }: TasksRead): Promise<OrphanedTask[]> {
  const reads = new Map<string, Promise<Entry | undefined>>();
  const getOnce = (key: string) => reads.getOrInsertComputed(key, () => store.get(key));
  const running = groups.flatMap(({ id, entries }) => {
    const entry = entries.find(({ key }) => key === taskKey(id, "state"));
    const state = entry && mayBeRunning(entry) ? readOr(entry, decodeState) : undefined;
    return entry && state?.state === "running" ? [{ id, state, revision: entry.modRevision }] : [];
  });
  const found = await mapConcurrent(running, async ({ id, state, revision }) => {
    const { worker } = state;
    if (worker === undefined) return [];
    if (listsTask(await getOnce(inFlightKeyOf(state)), id)) {
      // A worker that has lost its lease can "reclaim" a task whose handler it still runs.
      const isAlive = (await getOnce(workerKey(worker))) || (await isReclaimed(store, state));
      return isAlive ? [] : [{ id, worker, isListed: true }];
    }
    // Confirms that the task has not simply moved on since the page was read.
    return (await isUnlisted(store, id, state, revision)) ? [{ id, worker, isListed: false }] : [];
  });
  return found.flat();
}

/** A cheap search of a state's bytes, which saves decoding the results of all ended tasks. */
function mayBeRunning({ value }: Entry): boolean {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).includes('"running"');
}

/** Puts unlisted tasks back on an in-flight list, and rescues the tasks of the dead workers. */
export async function rescueOrphans(
  store: Store,
  runtime: Runtime,
  orphans: readonly OrphanedTask[],
): Promise<void> {
  for (const { id, isListed } of orphans) if (!isListed) await relist(store, id);
  // The store may just have had an outage, in which a live worker lost its lease. So this assumes
  // that one has just ended, which gives the worker time to reclaim the tasks that it still runs.
  const startedAt = runtime.clock.monotonic();
  const sinceOutageMs = () => runtime.clock.monotonic() - startedAt;
  const { signal } = new AbortController();
  for (const worker of new Set(orphans.map((orphan) => orphan.worker))) {
    const who = { worker, by: "store-repair", sinceOutageMs };
    // A finite result means that some tasks were spared for that reason, and when to try again.
    let waitMs = await rescueWorker(store, runtime, who, signal);
    while (waitMs !== undefined && Number.isFinite(waitMs)) {
      await runtime.clock.sleep(waitMs);
      waitMs = await rescueWorker(store, runtime, who, signal);
    }
  }
}
