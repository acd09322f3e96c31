import type { Store } from "../../store/store.ts";
import { outlineOf } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { isDeferred } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { stepEnded } from "../../task/removal/belongings.ts";

/**
 * Finds the tasks that are still stopping below a workflow whose run has ended: its steps, at any
 * depth, that have not ended yet. Returns up to `max` of them, without large inputs or results.
 *
 * The result is empty unless the workflow is in an end state, or its new run waits for these tasks.
 */
export async function stoppingSteps(
  store: Store,
  { id, state }: StoredTask,
  max: number,
): Promise<StoredTask[]> {
  if (!state || !(isFinal(state.state) || isDeferred(state))) return [];
  const open: StoredTask[] = [];
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below) && open.push(outlineOf(below.task)) >= max) break;
  }
  return open;
}
