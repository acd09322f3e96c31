import type { TaskContext } from "./context.ts";
import { BATCH } from "./internal-members.ts";
import { isRetryAt, isSnooze } from "./outcome.ts";
import type { RegisteredTask } from "./task.ts";

/**
 * Whether what a handler has thrown counts as returned. In a batch it does not, because it would
 * also postpone the tasks whose work is done.
 */
function countsAsReturned(task: RegisteredTask, thrown: unknown): boolean {
  return !task[BATCH] && (isSnooze(thrown) || isRetryAt(thrown));
}

/** Returns what a handler has thrown if that counts as returned, and otherwise throws it again. */
export function asReturnedBy(task: RegisteredTask, thrown: unknown): unknown {
  if (countsAsReturned(task, thrown)) return thrown;
  throw thrown;
}

/**
 * Calls a task's handler with a validated input and returns its result.
 *
 * @throws what the handler threw, as `mapError` of the task maps it.
 */
export async function runTask(
  task: RegisteredTask,
  input: unknown,
  context: TaskContext,
): Promise<unknown> {
  try {
    return await task.run(input as never, context as TaskContext<never>);
  } catch (error) {
    if (countsAsReturned(task, error)) return error;
    throw task.mapError?.(error, context as TaskContext<never>) ?? error;
  }
}
