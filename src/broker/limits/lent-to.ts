/**
 * A permit normally names the task that holds it. To save writes, a worker may instead hold permits
 * itself, and lend them to one task after another. This file finds the tasks behind such permits.
 */

import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { parsePermitKey, semaphoreOf } from "../../task/keys/limit-keys.ts";
import { listRunning } from "../../task/read/running-view.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { LimitRecord, PermitRecord } from "../../task/records/limit-record.ts";

interface LentTask {
  /** Key of its limit; `""` without one. */
  readonly key: string;
  readonly id: string;
}

/**
 * Finds the tasks that run on lent permits of the limit `name`. It reads the running tasks of each
 * worker that holds such a permit, and keeps those that have the limit but no permit of their own.
 */
export async function lentTo(
  store: Store,
  name: string,
  permits: readonly Pick<PermitRecord, "id" | "worker">[],
): Promise<LentTask[]> {
  const workers = new Set(permits.flatMap(({ id, worker }) => (id === undefined ? worker : [])));
  const found = await readBounded(store, [...workers], async (worker, store) => {
    const { tasks } = await listRunning(store, { worker });
    return readBounded(store, tasks, async ({ id }, store) => {
      const { task, state } = await readRecords(store, id);
      const limit = task?.spec.limits?.find((each) => each.name === name);
      const runs = state?.state === "running" && state.worker === worker;
      const isLent = limit && runs && !hasOwnPermit(limit, state.permits);
      return isLent ? [{ key: limit.key ?? "", id }] : [];
    });
  });
  return found.flat(2);
}

function hasOwnPermit(limit: LimitRecord, permits: readonly string[] = []): boolean {
  return permits.some((key) => parsePermitKey(key)?.semaphore === semaphoreOf(limit));
}
