/** The advice to cancel a task, with cautions about the other tasks that this would affect. */

import type { Store } from "../../store/store.ts";
import { readOutlines } from "../../task/read/outline.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import { CHANGES, type CheckedRemedy, type Look } from "./changes.ts";

/** If the cancel may run undos, which cannot be taken back, the command only shows the steps. */
export async function cancelAdvice(
  store: Store,
  task: StoredTask,
): Promise<{ readonly cautions: readonly string[]; readonly remedy: Look | CheckedRemedy }> {
  const { id, spec, state } = task;
  const above = tasksAbove(spec);
  const cautions = [
    ...(hasSteps(state) ? [`Cancelling ${id} also stops its unfinished steps`] : []),
    ...(above[0] ? [`Cancelling ${id} fails workflow ${above[0]}, unless that handles it`] : []),
  ];
  const tree = [...(await readOutlines(store, above)), task];
  const undoing = tree.find((each) => each?.state?.undo);
  if (!undoing) return { cautions, remedy: CHANGES.cancelOverdue(id) };
  const undos =
    `Workflow ${undoing.id} then undoes its finished steps, for every tenant that has one, so ` +
    "check them first";
  return { cautions: [...cautions, undos], remedy: `etask tasks tree ${undoing.id}` };
}
