/** Gives a stored task the entry under `by/` that the commit of its state has not written. */
import { put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { taskAsRead } from "../changes/change.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../read/task-reader.ts";
import { currentState } from "../records/current.ts";
import { byEntry, laneOfTask } from "../records/index-entries.ts";

/**
 * Writes a task's entry, if its state has one, and adds its lane to `lanes`. If the task has
 * changed since it was read, it gets the entry of its new state.
 */
export async function indexTask(
  store: Store,
  read: StoredTask | undefined,
  lanes?: Set<string>,
): Promise<void> {
  for (let task = read; task && !isBeingRemoved(task); task = await readTask(store, task.id)) {
    const state = currentState(task.spec, task.state);
    if (state.state !== "running") lanes?.add(laneOfTask(task.spec, state));
    const writes = byEntry(task.spec, state).map(({ key, value }) => put(key, value()));
    if (writes.length === 0) return;
    const [result] = await store.commit([{ guards: taskAsRead(task), writes }]);
    if (result?.applied) return;
  }
}
