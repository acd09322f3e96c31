import type { TaskContext } from "./context.ts";
import type { RegisteredTask } from "./task.ts";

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
    throw task.mapError?.(error, context as TaskContext<never>) ?? error;
  }
}
