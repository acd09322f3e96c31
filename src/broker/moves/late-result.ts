import { keyUnchanged, type Part } from "../../store/part.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { LateResult, ProgressRecord } from "../../task/records/entry-records.ts";

/**
 * Builds the conditional transaction that stores a result which arrived after its task had ended,
 * so that a person who checks the outcome can see it. The result is added to the task's progress
 * record, because every version of etask removes that record together with the task.
 */
export function lateResultPart(
  task: StoredTask,
  late: LateResult,
  at: number,
  lateCall?: ProgressRecord["lateCall"],
): Part {
  const { id, state, progressRevision } = task;
  // A task without a progress record gets one that is `silent`: it reports no progress.
  const { progress = { percent: 0, silent: 1, attempt: state?.attempt ?? 0, at } as const } = task;
  return {
    guards: [keyUnchanged(taskKey(id, "progress"), progressRevision)],
    writes: [progressWrite(id, { ...progress, late, ...(lateCall && { lateCall }) })],
  };
}
