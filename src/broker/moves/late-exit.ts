import { keyUnchanged, type Part } from "../../store/part.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";

/**
 * Records how a stopped program exited after its attempt had ended the task. The end of a task is
 * written only once, so the exit goes into the progress record.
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
