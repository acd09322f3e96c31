/**
 * The types of the objects that users pass to `defineTask` and `task.derive`. Instead of a result,
 * a handler may return a `Directive`: `snooze(…)`, `retryAt(…)` or `again(…)`. `KeyedOptions` are
 * the options that can be functions of the input, such as `unique`; they are retyped here with
 * `In`.
 */
import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { TaskContext } from "./context.ts";
import type { KeyedOptions, TaskOptions } from "./enqueue-options.ts";
import type { FailedTask } from "./failed-task.ts";
import type { TaskHandle } from "./handle.ts";
import type { Directive } from "./outcome.ts";
import type { StrictOptions } from "./replay.ts";
import type { RetryOptions } from "./retry-policy.ts";

/** The function that does the work of a task. */
export type Handler<In, Out, Progress> = (
  input: In,
  context: TaskContext<Progress>,
) => Promise<Out | Directive> | Out | Directive;

/** The definition of a task, for {@link defineTask}. */
export interface TaskDefinition<In, Out, Progress>
  extends Omit<TaskOptions, keyof KeyedOptions>,
    Pick<StrictOptions, "replay">,
    KeyedOptions<In> {
  readonly name: string;
  /** Schema of the detail that `ctx.progress` takes; only its type is used. */
  readonly progress?: StandardSchemaV1<unknown, Progress> | undefined;
  run(input: In, context: TaskContext<Progress>): Promise<Out | Directive> | Out | Directive;
  /**
   * Runs when the task has ended as failed or expired, for whatever reason. It is a task of its own
   * with retries, so it may run more than once.
   */
  readonly onFailed?:
    | { call(failed: FailedTask<In>, context: TaskContext): unknown }["call"]
    | undefined;
}

/**
 * A {@link TaskDefinition} that gives better compiler errors for common mistakes. It accepts
 * nothing more. The added types cannot be satisfied, and their property names are sentences of
 * advice, which TypeScript prints in its error message.
 */
export interface HintedDefinition<In, Out, Progress>
  extends Omit<TaskDefinition<In, Out, Progress>, keyof KeyedOptions | "retry">,
    KeyedOptions<In & UntypedInput<In>> {
  readonly retry?:
    | (Omit<RetryOptions, "backoff"> & {
        readonly backoff?:
          | NonNullable<RetryOptions["backoff"]>
          | {
              readonly type: { "write retry: { backoff: 'exponential', delay: '1s' }": never };
              readonly delay?: unknown;
            }
          | undefined;
      })
    | undefined;
}

/**
 * Advice for a key function that is written before `run`. TypeScript infers properties in order, so
 * it does not know the input type yet, and `In` is still `void`.
 */
// biome-ignore lint/suspicious/noConfusingVoidType: that is the default of an unknown input
type UntypedInput<In> = [In] extends [void]
  ? { "write run before this option, or give this parameter a type": never }
  : unknown;

/** Changes and additions to a base task, for {@link BaseTask.derive}. */
export interface TaskExtension<Base, In, Out, Progress, More>
  extends Omit<TaskOptions, keyof KeyedOptions>,
    Pick<StrictOptions, "replay">,
    KeyedOptions<In> {
  /** Default: the name of the base task; an app can then have only one of the two. */
  readonly name?: string | undefined;
  /** Schema of the detail that `ctx.progress` takes; only its type is used. */
  readonly progress?: StandardSchemaV1<unknown, Progress> | undefined;
  /** Replaces the handler of the base task, which it can call as `base`. */
  readonly run?:
    | {
        call(
          base: Base,
          input: In,
          context: TaskContext<Progress>,
        ): Promise<Out | Directive> | Out | Directive;
      }["call"]
    | undefined;
  /** See {@link BaseTask.mapError}; it gets the error that the base task's `mapError` returned. */
  readonly mapError?:
    | { call(error: unknown, context: TaskContext<Progress>): unknown }["call"]
    | undefined;
  /** Replaces the hook of the base task; see {@link BaseTask.onFailed}. */
  readonly onFailed?:
    | { call(failed: FailedTask<In>, context: TaskContext): unknown }["call"]
    | undefined;
  /** See {@link BaseTask.methods}; they are added to those of the base task. */
  readonly methods?: { call(handle: TaskHandle<Out, Progress>): More }["call"] | undefined;
}
