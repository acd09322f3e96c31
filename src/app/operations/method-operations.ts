/**
 * The entries of `table.ts` from which methods of `app.tasks` are made. They are apart so that an
 * app need not load the whole table.
 */

import { type ChangePage, pollChanges } from "../../backend/watch-tasks.ts";
import { InvalidOptionsError, WaitTimeoutError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { shown } from "../../base/values/options.ts";
import type { Revision } from "../../store/store.ts";
import { type ActionLog, readActions } from "../../task/changes/actions.ts";
import { requireQueue, requireTaskName } from "../../task/keys/names.ts";
import type { ListFilter } from "../../task/query/filter.ts";
import { type LocateDeps, locateTask, notFound } from "../../task/read/locate-task.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import {
  readTaskStats,
  type TaskStats,
  type TaskStatsOptions,
} from "../../task/read/work-series.ts";
import type { InputFields } from "./field.ts";
import { field, textField } from "./field.ts";
import { type Operation, operation } from "./operation.ts";

/** How long to wait for a change. */
export interface PollOptions {
  /** Default 30 s, at most 5 minutes. */
  readonly timeout?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The methods of `app.tasks` that come from the table alone. */
export interface TaskOperations {
  /** Who has done what to a task: the changes that were made with `by` or `reason`. */
  actions(id: string): Promise<ActionLog>;
  /** The task once it has ended, or as it is after the timeout. */
  wait(id: string, options?: PollOptions): Promise<TaskView>;
  /** The next changes of the matching tasks; pass `after` on to miss none. See also `watch`. */
  changes(
    options?: PollOptions &
      Pick<ListFilter, "prefix" | "tag" | "roots"> & { readonly after?: Revision | undefined },
  ): Promise<ChangePage>;
  /** Attempt counts, wait times and run times, for up to the last 30 days. */
  stats(options?: TaskStatsOptions): Promise<TaskStats>;
}

/** The argument of an operation on one task. */
export const ONE_TASK: { readonly id: InputFields[string] } = { id: textField("id", "task id") };
/** The option of an operation that waits. */
export const POLL: InputFields = {
  timeout: field("duration", "how long to wait, at most 5m (default: 30s)"),
};

/** Selects the tasks whose changes are watched. */
export const WATCH_FILTER: InputFields = {
  prefix: textField("prefix", "only ids with this prefix"),
  tag: textField("tag", "only top-level tasks with this tag", { scope: true }),
  roots: field("boolean", "only top-level tasks, without the steps of workflows"),
};

type MethodName = "tasks.wait" | "tasks.changes" | "tasks.actions" | "tasks.stats" | "tasks.erase";

/** The operations that have no hand-written method. */
export const METHOD_OPERATIONS: Readonly<Record<MethodName, Operation>> = {
  "tasks.wait": operation({
    help: "Shows a task once it has ended, or as it is after the timeout.",
    right: "read",
    args: ONE_TASK,
    options: POLL,
    returns: "The task, as from tasks.get. It has ended if it has finishedAt.",
    run: async ({ tasks }, { id, ...options }, { signal }) => {
      const task = tasks.handle(id);
      await task.settle({ timeout: pollMs(options), ...(signal && { signal }) }).catch((error) => {
        if (!(error instanceof WaitTimeoutError)) throw error;
      });
      return task.state();
    },
    redact: (task: TaskView, redact) => redact(task),
  }),
  "tasks.changes": operation({
    help: "Waits for the next changes of tasks, and returns them in order and without gaps.",
    right: "read",
    options: {
      ...WATCH_FILTER,
      after: field("integer", "start after this revision (default: now)", { label: "revision" }),
      ...POLL,
    },
    returns: "{ changes, after }. Pass after to the next call, also if there were no changes.",
    run: ({ services: { store } }, options, caller) =>
      pollChanges(store, options, pollMs(options), caller),
    redact: ({ changes, after }: ChangePage, redact) => ({
      changes: changes.map((change) => ({ ...change, task: change.task && redact(change.task) })),
      after,
    }),
  }),
  "tasks.actions": operation({
    help: "Shows who has cancelled, retried, edited, signalled or resolved a task.",
    right: "read",
    args: ONE_TASK,
    returns: "{ actions, dropped }",
    run: async ({ services }, { id }, { redact }) =>
      readActions(services.store, await requireTask(services, id), redact),
  }),
  "tasks.stats": operation({
    help: "Shows attempt counts, wait times and run times, for up to the last 30 days.",
    right: "read",
    options: {
      since: field("age", "start, such as 7d or 2030-01-31 (default: an hour before the end)"),
      until: field("age", "end (default: now)"),
      every: field("duration", "length of each period (default: 1m within the last 3h, else 1h)"),
      queue: textField("queue", "only tasks in this queue"),
      name: textField("task", "only tasks with this name"),
    },
    returns: "{ periods, total, releases, everyMs, until }",
    run: async ({ services: { store } }, options: TaskStatsOptions, { clock }) => {
      if (options.queue !== undefined) requireQueue(options.queue);
      if (options.name !== undefined) requireTaskName(options.name, "name");
      return readTaskStats(store, clock.now(), options);
    },
  }),
  "tasks.erase": operation({
    help: "Permanently removes the tasks and schedules of a tag, after their undos.",
    right: "purge",
    args: { tag: { ...textField("tag", "the tag to erase"), scope: true } },
    options: {
      confirm: textField("tag", "repeat the tag to confirm (required, except for a dry run)"),
      dryRun: field("boolean", "only report what would be removed and left"),
      timeout: field("duration", "how long to wait for tasks and undos to end (default: 1m)"),
    },
    returns: "{ complete, removed, removedSchedules, left, leftCount, sql, historyUntil }",
    run: async (
      app,
      { confirm, ...options }: Record<"tag" | "confirm" | "dryRun", never>,
      { signal },
    ) => {
      if (options.dryRun || confirm === options.tag)
        return app.erase({ ...options, ...(signal && { signal }) });
      throw new InvalidOptionsError(
        `confirm must be the tag, ${shown(options.tag)}, because an erasure is permanent; got ` +
          `${shown(confirm)}. A dry run shows what would be removed.`,
      );
    },
  }),
};

/** The `timeout` of an operation that waits. */
export function pollMs({ timeout = "30s" }: PollOptions): number {
  return durationMs("timeout", timeout, 1, 300_000);
}

/** Reads a task. @throws TaskNotFoundError (`TASK_NOT_FOUND`) */
export async function requireTask(deps: LocateDeps, id: string): Promise<StoredTask> {
  const found = await locateTask(deps, id, readTask);
  if (!found.value || isBeingRemoved(found.value)) throw notFound(found);
  return found.value;
}
