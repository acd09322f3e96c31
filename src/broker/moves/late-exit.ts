import type { Part } from "../../store/part.ts";
import type { TaskFailure } from "../../task/failure.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { lateRecordPart } from "./late-result.ts";

/**
 * Builds the part that records how a program exited, when it was told to stop and exited only after
 * its task had ended. A final state is written only once, so this goes into the progress record.
 */
export function lateExitPart(task: StoredTask, error: TaskFailure, at: number): Part {
  return lateRecordPart(task, at, { lateExit: { attempt: task.state?.attempt ?? 0, error } });
}
