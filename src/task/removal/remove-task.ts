/**
 * Removes one task at a user's request. A plain task is removed by one part (`removePart`). An
 * ended workflow is removed together with all its steps (`removeTree`), which may take several
 * commits. Removal after the retention time reads less; see `broker/sweep-entries.ts`.
 */

import { RecordMalformedError } from "../../base/errors.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { PART_OPS_MAX } from "../../store/limits.ts";
import type { Write } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { StoreFullError } from "../../store/store-errors.ts";
import { changeTask, type Decision } from "../changes/change.ts";
import type { IfRevision } from "../changes/if-revision.ts";
import { TaskHasParentError, TaskNotFoundError, TaskRunningError } from "../failure.ts";
import { cleanUpTrees } from "../indexes/cleanup.ts";
import { dismissFindings, mayHaveFinding } from "../indexes/lasting-findings.ts";
import {
  hasTaskEnded,
  isBeingRemoved,
  readRecords,
  type StoredTask,
  type TaskRecords,
} from "../read/task-reader.ts";
import { currentState, hasSteps } from "../records/current.ts";
import { isFinal } from "../records/state.ts";
import { removePart } from "./remove-part.ts";
import { removalOf, removeTree } from "./remove-tree.ts";

/**
 * A full etcd accepts only deletions, but the removal of a large workflow begins with a write.
 * Smaller tasks can still be removed.
 */
export class TooLargeForFullEtcdError extends StoreFullError {
  constructor(id: string, cause: StoreFullError) {
    super(
      `Workflow ${id} is too large to be removed from a full etcd: it has more than ` +
        `${PART_OPS_MAX} keys, so its removal takes several commits and begins with a write. ` +
        "Remove smaller tasks or raise --quota-backend-bytes. Then compact, defragment, disarm " +
        `the alarm and run: etask tasks remove ${id}`,
      cause.applied,
      cause,
    );
  }
}

/**
 * Removes a task that waits or has ended, with all its records and steps. Returns whether the task
 * existed. Findings that would outlive the task, such as that of a failed undo, are dismissed
 * unless `findings` is `"keep"`.
 *
 * @throws TaskRunningError (`TASK_RUNNING`) while it runs, or sleeps between two of its steps.
 * @throws TaskHasParentError (`TASK_HAS_PARENT`) when it is a step of another one.
 */
export async function removeTask(
  store: Store,
  id: string,
  options: IfRevision = {},
  findings: "dismiss" | "keep" = "dismiss",
): Promise<boolean> {
  requireKnownKeys("remove", options, ["ifRevision"]);
  const decide = async (task: StoredTask): Promise<Decision<StoredTask>> => {
    const { parent } = task.spec;
    if (parent) throw new TaskHasParentError(id, parent.id);
    const { state } = currentState(task.spec, task.state);
    if (state === "running") {
      throw new TaskRunningError(`Task ${id} is running; a running task cannot be removed.`);
    }
    if (!hasSteps(task.state)) return { part: removePart(task), answer: task };
    const revision = isFinal(state) ? await removeWorkflow(store, task) : undefined;
    if (revision !== undefined) return { answer: { ...task, readRevision: revision } };
    throw await stillActiveError(store, task);
  };
  try {
    const { answer: task, revision } = await changeTask(store, id, decide, options);
    const state = currentState(task.spec, task.state);
    const mayLeaveKeys = task.spec.tags || hasSteps(state) || state.logged;
    const goneAt = Math.max(revision, task.readRevision);
    // Tag entries, streams and the like are deleted after their task. If that fails, the task is
    // gone all the same, and the Beat cleans up later.
    if (mayLeaveKeys) await cleanUpTrees(store, new Map([[id, goneAt]])).catch(() => {});
    if (findings === "keep") return true;
    // If dismissing fails, the finding stays, and its text says how to dismiss it.
    if (mayHaveFinding(task.spec, state)) await dismissFindings(store, id, goneAt).catch(() => {});
    if (hasSteps(state)) await dismissFindings(store, id, goneAt, "steps").catch(() => {});
    return true;
  } catch (error) {
    if (error instanceof TaskNotFoundError) return false;
    throw error;
  }
}

/**
 * For an id under which {@link removeTask} has found no task. An unreadable task cannot be removed,
 * because only its records say which index entries, keys and permits it has.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) if there is such a task.
 */
export async function refuseUnreadable(store: Store, id: string): Promise<void> {
  const records = await readRecords(store, id);
  if (!records.unreadable) return;
  throw new RecordMalformedError(`Task ${id} was not removed, because ${whatToDo(records)}`);
}

function whatToDo({ unreadable, state }: TaskRecords): string {
  if (unreadable === "newer") return "a newer etask has written it. Remove it with that release.";
  const instead = "give new tasks another id and another unique key.";
  if (unreadable === "damaged-state")
    return `its state is damaged. Only a restore of the store repairs it, so ${instead}`;
  const next = hasTaskEnded({ state })
    ? "It has ended, and is removed when its retention is over."
    : "Start a worker for its queue: once the task is due, it fails, or runs if the queue has a " +
      `copy of its input. Its retention then removes it. Until it has ended, ${instead}`;
  return `its stored input and options are damaged. ${next}`;
}

/** The error for a workflow that stays for now, although its removal may have begun. */
async function stillActiveError(
  store: Store,
  { id, state }: StoredTask,
): Promise<TaskRunningError> {
  const { task } = await readRecords(store, id);
  if (task && isBeingRemoved(task)) {
    return new TaskRunningError(
      `Task ${id} is being removed, but a failed undo of one of its steps was just retried. The ` +
        "Beat finishes the removal once that undo has ended.",
    );
  }
  const undoes = state?.undo ? " and undo the finished ones, for every tenant" : "";
  return new TaskRunningError(
    `Task ${id} has unfinished steps. Remove it once they have ended. A cancel would stop all ` +
      `its steps${undoes}. To see them: etask tasks tree ${id}`,
  );
}

/**
 * Removes an ended top-level workflow with all its steps. `also` has further writes for the first
 * commit. Returns a revision at which the id was free, even if another process finished the
 * removal. Returns `undefined` if the workflow stays, because it or one of its steps is active.
 *
 * @throws TooLargeForFullEtcdError (`STORE_FULL`) when etcd is full and one part is not enough.
 */
export async function removeWorkflow(
  store: Store,
  task: StoredTask,
  also: readonly Write[] = [],
): Promise<Revision | undefined> {
  const { result } = await removeTree(store, removalOf(task, also)).catch((error: unknown) => {
    const isFullEtcd = error instanceof StoreFullError && store.url?.startsWith("etcd");
    throw isFullEtcd ? new TooLargeForFullEtcdError(task.id, error) : error;
  });
  if (result?.applied) return result.revision;
  const now = await readRecords(store, task.id);
  if (now.specRevision === 0) return now.readRevision;
  // If a newer task has reused the id, the id was free just before that task was created.
  const { createRevision = 0 } = now.task ?? {};
  return createRevision > task.createRevision ? createRevision - 1 : undefined;
}
