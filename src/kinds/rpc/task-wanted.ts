import type { Store } from "../../store/store.ts";
import { mustKeepEntries, readRecords } from "../../task/read/task-reader.ts";
import { isFinal } from "../../task/records/state.ts";

/**
 * Whether a task still needs its attempt: it has not ended, and nobody has cancelled it.
 *
 * @throws what the store throws.
 */
export async function isTaskWanted(store: Store, id: string): Promise<boolean> {
  const read = await readRecords(store, id);
  if (mustKeepEntries(read)) return true;
  const { task } = read;
  return task !== undefined && !task.cancel && !(task.state && isFinal(task.state.state));
}
