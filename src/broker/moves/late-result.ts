import { keyUnchanged, type Part } from "../../store/part.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { LateResult, ProgressRecord } from "../../task/records/entry-records.ts";

/**
 * Builds the part that stores a result which arrived after its task had ended, for people to see.
 * It goes into the progress record, which every version of etask removes together with the task.
 */
export function lateResultPart(
  task: StoredTask,
  late: LateResult,
  at: number,
  lateCall?: ProgressRecord["lateCall"],
): Part {
  return lateRecordPart(task, at, { late, ...(lateCall && { lateCall }) });
}

/** Adds fields to a task's progress record. A new record is `silent`: it reports no progress. */
export function lateRecordPart(task: StoredTask, at: number, late: Partial<ProgressRecord>): Part {
  const { id, state, progressRevision } = task;
  const { progress = { percent: 0, silent: 1, attempt: state?.attempt ?? 0, at } as const } = task;
  return {
    guards: [keyUnchanged(taskKey(id, "progress"), progressRevision)],
    writes: [progressWrite(id, { ...progress, ...late })],
  };
}
