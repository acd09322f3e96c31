/**
 * Builds the advice to cancel a task that seems stuck: a command, and cautions about the other
 * tasks that the cancel would affect.
 */

import type { Store } from "../../store/store.ts";
import { readOutlines } from "../../task/read/outline.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import { CHANGES, type CheckedRemedy, type Look } from "./changes.ts";

/**
 * Normally the remedy is the cancel command. But if the task or one of its ancestors has undos, a
 * cancel may run them, which cannot be taken back. Then the remedy only shows that workflow's
 * steps.
 */
export async function cancelAdvice(
  store: Store,
  task: StoredTask,
): Promise<{ readonly cautions: readonly string[]; readonly remedy: Look | CheckedRemedy }> {
  const { id, spec, state } = task;
  const ancestors = tasksAbove(spec);
  const cautions = [
    ...(hasSteps(state) ? [`Cancelling ${id} also stops its unfinished steps`] : []),
    ...(ancestors[0]
      ? [`Cancelling ${id} fails workflow ${ancestors[0]}, unless that handles it`]
      : []),
  ];
  const tree = [...(await readOutlines(store, ancestors)), task];
  const withUndos = tree.find((each) => each?.state?.undo);
  if (!withUndos) return { cautions, remedy: CHANGES.cancelOverdue(id) };
  const undos =
    `Workflow ${withUndos.id} then undoes its finished steps, for every tenant that has one, so ` +
    "check them first";
  return { cautions: [...cautions, undos], remedy: `etask tasks tree ${withUndos.id}` };
}
