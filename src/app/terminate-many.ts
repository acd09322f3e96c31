/** `cancelMany` with `undo: false`, which ends tasks at once, without running undos or hooks. */

import { holdsSuccessor } from "../broker/moves/release-successor.ts";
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

/** Ends the matching tasks, and the open tasks below matching workflows that have ended. */
export async function terminateMany(
  services: TaskServices,
  filter: TaskFilter,
  cancel: CancelOptions,
  options: ManyOptions,
): Promise<ManyReport> {
  const { clock, editor } = services;
  const selection = selectionOf(requireFilter(filter), clock.now());
  // The filter is tested on the records that guard the commit. With `ifRevision`, a workflow that
  // keeps writing would be skipped, and the cancel of its child would then start its undos.
  const act: BulkChange["act"] = async (id, { ifRevision: listed = 0 }) => {
    const isMeant = (task: StoredTask) => {
      const view = viewOf(task);
      const hasEndedWithParent = view.cancel?.undo === false;
      const fits = hasEndedWithParent || (mayRunCode(task, view) && selection.fits(task, view));
      return fits && task.createRevision <= listed;
    };
    await editor.cancel(id, cancel, isMeant);
    return true;
  };
  const change: BulkChange = {
    state: TASK_STATES,
    fits: mayRunCode,
    concerns: hasOpenWork,
    can: () => true,
    act,
    parentsFirst: true,
    deletesRequests: true,
  };
  return changeMany(services, filter, change, options);
}

function mayRunCode(task: StoredTask, { state }: TaskView): boolean {
  return !isFinal(state) || hasSteps(task.state) || task.spec.replace !== undefined;
}

async function hasOpenWork({ id, state }: TaskView, store: Store): Promise<boolean> {
  if (!isFinal(state)) return true;
  const ended = await readOutline(store, id);
  if (!ended) return false;
  if (await holdsSuccessor(store, ended.spec)) return true;
  for await (const { task } of tasksBelow(store, id)) {
    if (isOpen(task)) return true;
    for (const hook of task.state?.hooks ?? [])
      if (isOpen(await readOutline(store, hook))) return true;
  }
  return false;
}

function isOpen(task: StoredTask | undefined): boolean {
  return task !== undefined && !(task.state && isFinal(task.state.state));
}
