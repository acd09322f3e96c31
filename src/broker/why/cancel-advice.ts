import type { Store } from "../../store/store.ts";
import { readOutlines } from "../../task/read/outline.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import { CHANGES, type CheckedRemedy, type ReadOnlyCommand } from "./changes.ts";

/**
 * The advice to cancel a task that seems stuck, with cautions about the other tasks that this would
 * affect. If the task or an ancestor has undos, a cancel may run them, which cannot be taken back.
 * Then the remedy only shows that workflow's steps.
 */
export async function cancelAdvice(
  store: Store,
  task: StoredTask,
): Promise<{
  /** The gravest is the last. */
  readonly cautions: readonly string[];
  readonly remedy: ReadOnlyCommand | CheckedRemedy;
}> {
  const { id, spec, state } = task;
  const ancestors = tasksAbove(spec);
  const [parent] = ancestors;
  const cautions: string[] = [];
  if (hasSteps(state)) cautions.push(`Cancelling ${id} also stops its unfinished steps`);
  if (parent) cautions.push(`Cancelling ${id} fails workflow ${parent}, unless that handles it`);
  const tree = [...(await readOutlines(store, ancestors)), task];
  const withUndos = tree.find((each) => each?.state?.undo);
  if (!withUndos) return { cautions, remedy: CHANGES.cancelOverdue(id) };
  const undos =
    `After a cancel, workflow ${withUndos.id} undoes its finished steps, for every tenant that ` +
    "has one, so check them first";
  return { cautions: [...cautions, undos], remedy: `etask tasks tree ${withUndos.id}` };
}
