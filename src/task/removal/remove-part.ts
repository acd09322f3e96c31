/**
 * Builds the deletions that remove one task: its records, its log, and its entries in indexes. They
 * form one part. `remove-tree.ts` removes the steps of a workflow.
 */
import { del, type Part, type Write } from "../../store/part.ts";
import { taskAsRead } from "../changes/change.ts";
import { deadlineDeletes } from "../indexes/deadline-entries.ts";
import type { RemovedBy } from "../keys/families.ts";
import { attemptKeys, taskKey } from "../keys/keyspace.ts";
import { logKeys } from "../keys/log-keys.ts";
import { removingKey, treeStopKey } from "../keys/step-keys.ts";
import type { StoredTask } from "../read/task-reader.ts";
import { currentState, hasSteps } from "../records/current.ts";
import { entriesOf } from "../records/index-entries.ts";

/** Deletes the records of a task that has begun this many attempts, and its log. */
export function recordDeletes(id: string, attempts: number, hasLog: boolean): Write[] {
  const keys: Record<RemovedBy<"task">, readonly string[]> = {
    task: [
      taskKey(id, "spec"),
      taskKey(id, "state"),
      taskKey(id, "progress"),
      taskKey(id, "cancel"),
      ...attemptKeys(id, attempts),
    ],
    log: hasLog ? logKeys(id) : [],
  };
  const deletes: Write[] = [];
  for (const family of Object.values(keys)) for (const key of family) deletes.push(del(key));
  return deletes;
}

/**
 * Deletes the markers `removing/{id}` and `over/{id}`. They record that a workflow's removal has
 * begun, so that it can be finished after a crash, and must therefore be deleted last.
 */
export function intentDeletes(id: string): Write[] {
  return [del(removingKey(id)), del(treeStopKey(id))];
}

/** Removes a task that waits or has ended, with all its keys, if it is still as it was read. */
export function removePart(task: StoredTask): Part {
  const { spec } = task;
  const { id } = spec;
  const state = currentState(spec, task.state);
  return {
    guards: taskAsRead(task),
    writes: [
      ...recordDeletes(id, state.attempt, Boolean(state.logged)),
      ...entriesOf(spec, state).map(({ key }) => del(key)),
      ...deadlineDeletes(task),
      ...(hasSteps(state) ? intentDeletes(id) : []),
    ],
  };
}
