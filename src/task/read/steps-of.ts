/**
 * Finds the descendants of a workflow: the tasks that are its steps, their steps, and so on.
 *
 * A step's id is its parent's id, a slash and a name, so all descendants lie in the key range of
 * `{id}/`, each after its parent. But a user may give an unrelated task such an id too, so each
 * task's `parent` is checked.
 */

import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { hasSteps } from "../records/current.ts";
import { readTasks, type TasksRead } from "./read-tasks.ts";
import { joinTask, type StoredTask } from "./task-reader.ts";

/** A task that is a step of another one, or of one of its steps. */
export interface TaskBelow {
  readonly task: StoredTask;
  /** All of its records. */
  readonly entries: readonly Entry[];
}

const PAGE_FIRST = 100;

/** Yields all descendants of a task, now or as of `revision`, each after its parent. */
export async function* tasksBelow(
  store: Store,
  id: string,
  revision?: Revision,
): AsyncGenerator<TaskBelow, void> {
  const reader = new PageReader(store);
  const source: Pick<PageReader, "range"> =
    revision === undefined
      ? reader
      : { range: (range, options) => reader.range(range, { ...options, revision }) };
  const parents = new Set([id]);
  let limit = PAGE_FIRST;
  for (let rest: ReturnType<typeof tasksRange> | undefined = tasksRange(`${id}/`); rest;) {
    const read = await readTasks(source, rest, limit);
    limit = RANGE_LIMIT_MAX;
    yield* descendantsAddingParents(read, parents);
    rest = read.rest;
  }
}

/**
 * Yields the tasks of one read whose parent is in `parents`. Those that have steps themselves are
 * added to `parents`, so that their steps are found too, in this read or a later one.
 */
export function* descendantsAddingParents(
  { groups, revision }: Pick<TasksRead, "groups" | "revision">,
  parents: Set<string>,
): Generator<TaskBelow, void> {
  for (const { entries } of groups) {
    const task = joinTask(entries, revision);
    if (!task?.spec.parent || !parents.has(task.spec.parent.id)) continue;
    if (hasSteps(task.state)) parents.add(task.id);
    yield { task, entries };
  }
}
