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

/**
 * All tasks below a task, now or at `revision`, each after its parent. Other tasks whose ids begin
 * in the same way are skipped.
 */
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
  for (let rest: ReturnType<typeof tasksRange> | undefined = tasksRange(`${id}/`); rest; ) {
    const read = await readTasks(source, rest, limit);
    limit = RANGE_LIMIT_MAX;
    yield* amongThese(read, parents);
    rest = read.rest;
  }
}

/**
 * The tasks that are steps of `parents`, and their steps; those with steps of their own are added
 * to `parents`.
 */
export function* amongThese(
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
