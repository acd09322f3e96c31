/**
 * Types for tasks that are enqueued by name. With `import type` a producer has the types of a task
 * and loads nothing of its handler.
 */
import type { DelayOptions } from "./enqueue-options.ts";
import type { TaskHandle, WaitOptions } from "./handle.ts";
import type { BaseTask } from "./task.ts";

/** Any task, whatever its types are. Its `delay` takes any input. */
export interface AnyTask extends Pick<BaseTask<never, unknown, unknown, unknown>, "name" | "run"> {
  delay(input?: unknown, options?: DelayOptions, wait?: WaitOptions): Promise<TaskHandle>;
}

/** The arguments that follow the task's name in a call. The input is optional if it has none. */
export type ArgumentsOf<Task> = [
  ...(undefined extends InputOf<Task> ? [input?: InputOf<Task>] : [input: InputOf<Task>]),
  options?: DelayOptions,
  wait?: WaitOptions,
];

/** What `delay` of a task takes, as in `InputOf<typeof shrink>`. */
export type InputOf<Task> =
  Task extends BaseTask<infer In, infer _Out, infer _Progress> ? In : never;

/** What `result()` of a task's handle resolves to, as in `ResultOf<typeof shrink>`. */
export type ResultOf<Task> =
  Task extends BaseTask<infer _In, infer Out, infer _Progress> ? Out : never;

/** The handle of a task, without the methods that only its definition has. */
export type HandleOf<Task> =
  Task extends BaseTask<infer _In, infer Out, infer Progress> ? TaskHandle<Out, Progress> : never;
