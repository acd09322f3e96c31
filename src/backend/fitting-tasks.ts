import type { Revision, Store } from "../store/store.ts";
import type { ManyWork } from "../task/act-on-many.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { readTask, type StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { requireFilter, resolveListOptions, type TaskFilter } from "./list-options.ts";
import { listTasks } from "./list-tasks.ts";

/**
 * Finds the tasks that match a filter page by page, with `unlessSaid` as its defaults. Relative
 * times count from now, however long the search takes. Tasks enqueued after the first page was
 * requested do not match: this is decided by the store's revisions, not by the clocks of producers.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the filter is wrong or empty.
 */
export function fittingTasks(
  store: Store,
  filter: TaskFilter,
  unlessSaid: TaskFilter,
  now: number,
): Pick<ManyWork, "list" | "again"> {
  const request = resolveListOptions({ ...unlessSaid, ...requireFilter(filter) }, now);
  let begin: Revision | undefined;
  const fits = (task: StoredTask, view: TaskView) =>
    task.createRevision <= (begin ?? 0) && request.fits(task, view);
  return {
    list: async ({ cursor, limit }) => {
      begin ??= await currentRevision(store);
      return listTasks(store, { ...request, fits, cursor, limit });
    },
    again: async (id) => {
      const task = await readTask(store, id);
      const view = task && viewOf(task);
      return view && fits(task, view) ? view : undefined;
    },
  };
}
