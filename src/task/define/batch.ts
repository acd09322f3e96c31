/**
 * Implements `batched()`, which defines a task whose handler is called once for many tasks.
 *
 * Each task of a batch has its own id, attempt, result and retries, and the worker calls its `run`
 * like any other. But that `run` does not do the work itself:
 *
 * 1. It adds its input to the worker's collector for the batch, the {@link BatchCollector}, which
 *    it finds in its context.
 * 2. When the batch is full or its wait is over, the collector calls the user's handler once.
 * 3. Each `run` returns, or throws, the output at its own index.
 *
 * So whatever wraps a handler (`derive`, `mapError`, middleware, input validation) applies to each
 * task. Without a collector, as in a test that calls `run` directly, the batch has only that task.
 */

import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { Arrived } from "../../base/async/arrived.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { isError } from "../../base/values/thrown.ts";
import type { Store } from "../../store/store.ts";
import { FinalError } from "../failure.ts";
import { type BatchOptions, refuseIsolatedBatch, resolveBatch } from "./batch-limits.ts";
import { checkCollecting } from "./collecting.ts";
import type { TaskContext } from "./context.ts";
import { BATCH } from "./internal-members.ts";
import type { Directive } from "./outcome.ts";
import { StepMisusedError, type TaskSteps } from "./steps.ts";
import { BaseTask, defineTask, type TaskDefinition } from "./task.ts";

/** The context of one task of a batch: that of any task, but without steps. */
export type BatchedTaskContext<Progress = unknown> = Omit<TaskContext<Progress>, keyof TaskSteps>;

/** The context of one call of a batch's handler. */
export interface BatchContext<Progress = unknown> {
  /** One context per input, in the same order. Its `signal` aborts when this one task must stop. */
  readonly tasks: readonly BatchedTaskContext<Progress>[];
  /** Aborts when all tasks of the batch must stop. */
  readonly signal: AbortSignal;
  /** The app whose worker runs the tasks. */
  readonly app: TaskContext["app"];
  /** The app's store. */
  readonly store: Store;
}

/**
 * The handler of a batch. Returns a list with one output per input, in the same order: a result, an
 * `Error` if that task failed, `snooze(…)` or `retryAt(…)`. If it throws, all of them fail.
 */
export type BatchHandler<In, Outputs extends readonly unknown[], Progress = unknown> = (
  inputs: In[],
  context: BatchContext<Progress>,
) => Promise<Outputs> | Outputs;

/** The definition of a task without its handler, for {@link batched}. */
export type BatchDefinition<In, Progress = unknown> = Omit<
  TaskDefinition<In, unknown, Progress>,
  "run" | "isolate" | "replay"
>;

/**
 * Removes errors and directives such as `snooze()` from a union of outputs, which leaves the
 * results. A result with `name` and `message` also extends `Error`, so only a type with `stack`
 * counts as an error.
 */
type ResultIn<Output> = Output extends Directive
  ? never
  : Output extends Error
    ? "stack" extends keyof Output
      ? never
      : Output
    : Output;

/** The result of a batched task, as it comes out of the store. */
export type BatchOutput<Outputs extends readonly unknown[]> = Arrived<
  ResultIn<Awaited<Outputs[number]>>
>;

/** One task that waits in a batch, with the functions that settle its `run`. */
export interface BatchedCall {
  readonly input: unknown;
  readonly context: TaskContext;
  resolve(output: unknown): void;
  reject(error: unknown): void;
}

/**
 * Calls the batch's handler once for all `calls`, and settles each with its output. `stop.signal`
 * aborts when all of the tasks must stop. Resolves when all outputs are known; never rejects.
 */
export type CallTogether = (
  calls: readonly BatchedCall[],
  stop: { readonly signal: AbortSignal },
) => Promise<void>;

/** Collects the tasks of a batch in a worker, until it is full or its wait is over. */
export interface BatchCollector {
  /** Adds a task to the batch. Once the batch is complete, `callTogether` is called for it. */
  join(call: BatchedCall, callTogether: CallTogether): void;
}

/** The field that a worker adds to the context of a batched task. */
export interface BatchContextField {
  readonly meeting: BatchCollector | undefined;
}

/** The step methods of an ordinary context. A batch's context throws when one is accessed. */
const STEP_METHODS: readonly (keyof TaskSteps)[] = [
  "now",
  "step",
  "run",
  "map",
  "all",
  "race",
  "sleep",
  "waitFor",
  "answer",
  "callback",
  "since",
  "transaction",
];

/** The error for a batched task that uses a step. */
export function stepInBatch(): StepMisusedError {
  return new StepMisusedError(
    "A batched task cannot use steps: its handler is called once for many tasks. Put the steps " +
      "in a separate task that calls the batched one with ctx.run().",
  );
}

/** The context that the batch's handler gets. All its tasks have the same app and store. */
class BatchCallContext implements BatchContext {
  readonly tasks: readonly TaskContext[];
  readonly #stop: { readonly signal: AbortSignal };

  constructor(tasks: readonly TaskContext[], stop: { readonly signal: AbortSignal }) {
    this.tasks = tasks;
    this.#stop = stop;
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  get app(): TaskContext["app"] {
    return (this.tasks[0] as TaskContext).app;
  }

  get store(): Store {
    return (this.tasks[0] as TaskContext).store;
  }
}

// The compiler refuses steps already; this is for callers in JavaScript.
for (const name of STEP_METHODS) {
  const get = () => {
    throw stepInBatch();
  };
  Object.defineProperty(BatchCallContext.prototype, name, { get });
}

/**
 * Defines a task whose handler is called once for many tasks: when there are `size` of them, or
 * `wait` after the first one. Takes a definition without `run`, or an existing task, whose handler
 * is replaced.
 *
 * ```ts
 * const insertRow = batched({ name: "rows.insert", input: Row }, { size: 100 }, (rows) =>
 *   db.insertMany(rows),
 * );
 * await insertRow.delay({ city: "Oslo" });
 * ```
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the name or an option is not allowed.
 */
export function batched<
  Schema extends StandardSchemaV1,
  Outputs extends readonly unknown[],
  Progress = unknown,
>(
  definition: BatchDefinition<StandardSchemaV1.InferOutput<Schema>, Progress> & {
    readonly input: Schema;
  },
  options: BatchOptions,
  handler: BatchHandler<StandardSchemaV1.InferOutput<Schema>, Outputs, Progress>,
): BaseTask<StandardSchemaV1.InferInput<Schema>, BatchOutput<Outputs>, Arrived<Progress>>;
export function batched<In, Outputs extends readonly unknown[], Progress, Methods>(
  task: BaseTask<In, unknown, Progress, Methods>,
  options: BatchOptions,
  handler: BatchHandler<In, Outputs, Progress>,
): BaseTask<In, BatchOutput<Outputs>, Progress, Methods>;
export function batched<
  In = void,
  Outputs extends readonly unknown[] = unknown[],
  Progress = unknown,
>(
  definition: BatchDefinition<In, Progress>,
  options: BatchOptions,
  handler: BatchHandler<In, Outputs, Progress>,
): BaseTask<In, BatchOutput<Outputs>, Arrived<Progress>>;
export function batched(
  given: BaseTask | BatchDefinition<unknown>,
  options: BatchOptions,
  handler: BatchHandler<unknown, unknown[]>,
): unknown {
  const batch = resolveBatch(options);
  if (typeof handler !== "function") {
    throw new InvalidOptionsError(
      "The handler of a batch must be a function that takes a list of inputs; got " +
        `${shown(handler)}.`,
    );
  }
  if (Object(given) !== given) {
    throw new InvalidOptionsError(
      `The first argument of batched() must be a definition or a task; got ${shown(given)}.`,
    );
  }
  const run = handlerOfOne(handler);
  const task =
    given instanceof BaseTask
      ? given.derive({ run: (_replaced, input: unknown, context) => run(input, context) })
      : defineTask(withRun(given, run));
  Object.assign(task, { [BATCH]: batch });
  refuseIsolatedBatch(task);
  checkCollecting(task);
  return task;
}

/** Adds `run` to the user's definition, which must not have a `run` of its own. */
function withRun(
  definition: BatchDefinition<unknown>,
  run: (input: unknown, context: TaskContext) => unknown,
): TaskDefinition<unknown, unknown, unknown> {
  if (!("run" in Object(definition))) return { ...definition, run };
  throw new InvalidOptionsError(
    "The definition of a batched task must not have run. Pass the handler as the third argument.",
  );
}

/** Builds the `run` of a single task, which joins a batch and waits for its own output. */
function handlerOfOne(
  handler: BatchHandler<unknown, unknown[]>,
): (input: unknown, context: TaskContext) => Promise<unknown> {
  const callTogether: CallTogether = async (calls, stop) => {
    try {
      const tasks = calls.map(({ context }) => context);
      const inputs = calls.map(({ input }) => input);
      const outputs = await handler(inputs, new BatchCallContext(tasks, stop));
      requireOutputs(outputs, tasks);
      for (const [index, { resolve }] of calls.entries()) resolve(outputs[index]);
      await Promise.allSettled(outputs);
    } catch (error) {
      for (const { reject } of calls) reject(error);
    }
  };
  return async (input, context) => {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const call = { input, context, resolve, reject };
    const { meeting } = context as Partial<BatchContextField>;
    if (meeting) meeting.join(call, callTogether);
    else callTogether([call], context);
    const output = await promise;
    if (isError(output)) throw output;
    if (isRejection(output)) throw output.reason;
    return output;
  };
}

/** Whether an output is a failure from `Promise.allSettled`. */
function isRejection(output: unknown): output is PromiseRejectedResult {
  const { status, reason }: Partial<PromiseRejectedResult> = Object(output);
  return status === "rejected" && isError(reason);
}

/**
 * Checks that the handler has returned one output per task. The error is final, because another
 * attempt would repeat all the work and fail in the same way.
 */
function requireOutputs(outputs: unknown, tasks: readonly TaskContext[]): void {
  if (Array.isArray(outputs) && outputs.length === tasks.length) return;
  const got = Array.isArray(outputs) ? `a list of ${outputs.length}` : shown(outputs);
  throw new FinalError(
    `The handler of ${tasks[0]?.name} was called with ${tasks.length} inputs, so it must return a ` +
      `list of ${tasks.length} outputs, in the same order; it returned ${got}.`,
  );
}
