import type { Store } from "../../store/store.ts";
import { readOutlines } from "../../task/read/outline.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import type { AdvisedStep } from "./advised-step.ts";
import type { ReadOnlyCommand } from "./changes.ts";
import { OPERATING_STEPS } from "./operating-steps.ts";

/** What to do about a task that seems stuck. */
export interface StuckAdvice {
  /** What else a cancel would affect. The gravest is the last. */
  readonly cautions: readonly string[];
  readonly remedy: ReadOnlyCommand;
  /** The step to advise in place of a cancel. */
  readonly instead?: AdvisedStep;
}

/**
 * The advice for a running task that seems to hang: to cancel it, or with `ownWorker` to restart
 * its worker, because a cancel fails such a job and rarely frees its slot.
 */
export async function hangAdvice(store: Store, task: StoredTask): Promise<StuckAdvice> {
  if (!task.spec.ownWorker) return cancelAdvice(store, task);
  const instead = OPERATING_STEPS.restartOwnWorker();
  return { cautions: [], remedy: `etask tasks why ${task.id}`, instead };
}

/**
 * The advice to cancel a task that seems stuck, with cautions about the other tasks that this would
 * affect. The task may only be slow, so the remedy just shows it, or the steps that a cancel would
 * undo.
 */
export async function cancelAdvice(store: Store, task: StoredTask): Promise<StuckAdvice> {
  const { id, spec, state } = task;
  const ancestors = tasksAbove(spec);
  const [parent] = ancestors;
  const cautions: string[] = [];
  if (hasSteps(state)) cautions.push(`Cancelling ${id} also stops its unfinished steps`);
  if (parent) cautions.push(`Cancelling ${id} fails workflow ${parent}, unless that handles it`);
  const tree = [...(await readOutlines(store, ancestors)), task];
  const withUndos = tree.find((each) => each?.state?.undo);
  if (!withUndos) return { cautions, remedy: `etask tasks get ${id}` };
  const undos =
    `After a cancel, workflow ${withUndos.id} undoes its finished steps, for every tenant that ` +
    "has one, so check them first";
  return { cautions: [...cautions, undos], remedy: `etask tasks tree ${withUndos.id}` };
}
