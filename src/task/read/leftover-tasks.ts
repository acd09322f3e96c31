import type { Store } from "../../store/store.ts";
import { treeStopKey } from "../keys/step-keys.ts";
import { tasksBelow } from "./steps-of.ts";
import { hasTaskEnded, type StoredTask } from "./task-reader.ts";

/**
 * Yields the unfinished descendants of a workflow that has ended or is being undone. It looks at no
 * more than `readMax` descendants.
 */
export async function* leftoverTasks(
  store: Store,
  id: string,
  readMax: number = Number.POSITIVE_INFINITY,
): AsyncGenerator<StoredTask, void> {
  // The Beat deletes this key when all of them have ended.
  const over = await store.get(treeStopKey(id));
  if (!over) return;
  let read = 0;
  for await (const { task } of tasksBelow(store, id)) {
    if (!hasTaskEnded(task)) yield task;
    read += 1;
    if (read >= readMax) return;
  }
}
