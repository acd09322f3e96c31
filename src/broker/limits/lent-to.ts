import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { parsePermitKey, semaphoreOf } from "../../task/keys/limit-keys.ts";
import { listRunning } from "../../task/read/running-view.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { LimitRecord, PermitRecord } from "../../task/records/limit-record.ts";

/** A task that runs on a permit of its worker. */
export interface LentTask {
  /** Key of its limit; `""` without one. */
  readonly key: string;
  readonly id: string;
}

/**
 * Finds the tasks that run on permits lent by their workers. Such permits name no task, so the
 * running tasks of each worker are read.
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
      return limit && runs && !hasOwn(limit, state.permits) ? [{ key: limit.key ?? "", id }] : [];
    });
  });
  return found.flat(2);
}

function hasOwn(limit: LimitRecord, permits: readonly string[] = []): boolean {
  return permits.some((key) => parsePermitKey(key)?.semaphore === semaphoreOf(limit));
}
