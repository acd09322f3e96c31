/**
 * `cancelMany` with `undo: false`, which ends tasks at once, without running their undos or hooks
 * (the tasks that `onFailed` starts).
 *
 * Unlike a normal cancel, it also selects tasks that have already ended, if they have left work
 * behind: unfinished descendants, the hooks of those, or a successor with `unique.replace` that
 * still waits for the task's handler to stop. Workflows are ended before their children, so that
 * they cannot react to a child's cancel.
 */

import { blocksSuccessor } from "../broker/moves/release-successor.ts";
import type { Store } from "../store/store.ts";
import type { CancelOptions } from "../task/define/control.ts";
import type { ManyOptions, ManyReport } from "../task/query/act-on-many.ts";
import { requireFilter, selectionOf, type TaskFilter } from "../task/query/filter.ts";
import { readOutline } from "../task/read/outline.ts";
import { tasksBelow } from "../task/read/steps-of.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { hasSteps } from "../task/records/current.ts";
import { isFinal, TASK_STATES } from "../task/records/state.ts";
import { type BulkChange, changeMany } from "./change-many.ts";
import type { TaskServices } from "./task-services.ts";

/** Ends the matching tasks, and the unfinished work below matching workflows that have ended. */
export async function terminateMany(
  services: TaskServices,
  filter: TaskFilter,
  cancel: CancelOptions,
  options: ManyOptions,
): Promise<ManyReport> {
  const { clock, editor } = services;
  const selection = selectionOf(requireFilter(filter), clock.now());
  // Bulk changes normally pass `ifRevision`, and skip a task that has changed since it was listed.
  // Here that would skip a workflow that keeps writing, and the cancel of its child would then
  // start its undos. So `isStillSelected` tests the filter again, on the records that guard the
  // cancel's commit.
  const act: BulkChange["act"] = async (id, { ifRevision: listedRevision = 0 }) => {
    const isStillSelected = (task: StoredTask) => {
      const view = viewOf(task);
      // A task that was created after the listing is another task with the same id.
      if (task.createRevision > listedRevision) return false;
      // The cancel of its parent may have ended the task, so that a filter by state now misses it.
      const wasTerminated = view.cancel?.undo === false;
      return wasTerminated || (mayHaveOpenWork(task, view) && selection.fits(task, view));
    };
    await editor.cancel(id, cancel, isStillSelected);
    return true;
  };
  // Tasks in every state can be changed. `fits` is the cheap test, and `concerns` the exact one.
  const change: BulkChange = {
    state: TASK_STATES,
    fits: mayHaveOpenWork,
    concerns: hasOpenWork,
    can: () => true,
    act,
    parentsFirst: true,
    deletesRequests: true,
  };
  return changeMany(services, filter, change, options);
}

/** A test without further reads: whether a task is unfinished, or may have left work behind. */
function mayHaveOpenWork(task: StoredTask, { state }: TaskView): boolean {
  return !isFinal(state) || hasSteps(task.state) || task.spec.replace !== undefined;
}

/** The exact test, which reads the store: whether a cancel would have anything to end. */
async function hasOpenWork({ id, state }: TaskView, store: Store): Promise<boolean> {
  if (!isFinal(state)) return true;
  const ended = await readOutline(store, id);
  if (!ended) return false;
  if (await blocksSuccessor(store, ended.spec)) return true;
  for await (const { task } of tasksBelow(store, id)) {
    if (isUnfinished(task)) return true;
    for (const hook of task.state?.hooks ?? [])
      if (isUnfinished(await readOutline(store, hook))) return true;
  }
  return false;
}

function isUnfinished(task: StoredTask | undefined): boolean {
  return task !== undefined && !(task.state && isFinal(task.state.state));
}
