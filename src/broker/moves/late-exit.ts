import { keyUnchanged, type Part } from "../../store/part.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";

/**
 * Builds the conditional transaction that records how a program exited, when the program was told
 * to stop and exited only after its task had ended. The final state of a task is written only once,
 * so the exit is added to the task's progress record instead.
 */
export function lateExitPart(task: StoredTask, error: TaskFailure, at: number): Part {
  const { id, state, progressRevision } = task;
  const attempt = state?.attempt ?? 0;
  // A task without a progress record gets one that is `silent`: it reports no progress.
  const { progress = { percent: 0, silent: 1, attempt, at } as const } = task;
  return {
    guards: [keyUnchanged(taskKey(id, "progress"), progressRevision)],
    writes: [progressWrite(id, { ...progress, lateExit: { attempt, error } })],
  };
}
