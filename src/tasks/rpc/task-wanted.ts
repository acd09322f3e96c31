import type { Store } from "../../store/store.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { isFinal } from "../../task/records/state.ts";

/**
 * Whether a task still needs its attempt: it has not ended, and nobody has cancelled it.
 *
 * @throws what the store throws.
 */
export async function isTaskWanted(store: Store, id: string): Promise<boolean> {
  const { task } = await readRecords(store, id);
  return task !== undefined && !task.cancel && !(task.state && isFinal(task.state.state));
}
