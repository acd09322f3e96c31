/** Keeps the exit of a stopped program that has outlasted its attempt. */
import { keyUnchanged, type Part } from "../../store/part.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";

/**
 * For the attempt that ended the task. The exit goes beside the progress, like a late result,
 * because the end of a task is written only once.
 */
export function lateExitPart(task: StoredTask, error: TaskFailure, at: number): Part {
  const { id, state, progressRevision } = task;
  const attempt = state?.attempt ?? 0;
  const { progress = { percent: 0, silent: 1, attempt, at } as const } = task;
  return {
    guards: [keyUnchanged(taskKey(id, "progress"), progressRevision)],
    writes: [progressWrite(id, { ...progress, lateExit: { attempt, error } })],
  };
}
