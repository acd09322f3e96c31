import { keyUnchanged, type Part } from "../../store/part.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { LateResult, ProgressRecord } from "../../task/records/entry-records.ts";

/**
 * Records a result that arrives after its task has ended, for the person who checks the outcome. It
 * goes into the progress record, which every version removes with the task.
 */
export function lateResultPart(
  task: StoredTask,
  late: LateResult,
  at: number,
  lateCall?: ProgressRecord["lateCall"],
): Part {
  const { id, state, progressRevision } = task;
  const { progress = { percent: 0, silent: 1, attempt: state?.attempt ?? 0, at } as const } = task;
  return {
    guards: [keyUnchanged(taskKey(id, "progress"), progressRevision)],
    writes: [progressWrite(id, { ...progress, late, ...(lateCall && { lateCall }) })],
  };
}
