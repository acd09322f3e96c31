import type { Store } from "../../store/store.ts";
import { outlineOf } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { isDeferred } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { stepEnded } from "../../task/removal/belongings.ts";

/** Up to `most` tasks below this one that its ended run has left, and that have not stopped yet. */
export async function stoppingSteps(
  store: Store,
  { id, state }: StoredTask,
  most: number,
): Promise<StoredTask[]> {
  if (!state || !(isFinal(state.state) || isDeferred(state))) return [];
  const open: StoredTask[] = [];
  for await (const below of tasksBelow(store, id)) {
    if (!stepEnded(below) && open.push(outlineOf(below.task)) >= most) break;
  }
  return open;
}
