/** Implements `collected()`, which defines a task whose calls with one key are stored as a list. */

import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { Arrived, ArrivesSo } from "../../base/async/arrived.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { requireInteger, requireKnownKeys, shown } from "../../base/values/options.ts";
import { COLLECTING, type Collecting, checkCollecting } from "./collecting.ts";
import type { TaskContext } from "./context.ts";
import type { TaskDeclaration } from "./declaration.ts";
import type { FailedTask } from "./failed-task.ts";
import type { TaskHandle, WaitOptions } from "./handle.ts";
import { IS_DECLARATION } from "./internal-members.ts";
import {
  BaseTask,
  defineTask,
  type Handler,
  type MistakenTask,
  requireFunction,
  type TaskDefinition,
} from "./task.ts";
import { isListed } from "./variant.ts";

/** Which items share a list, and when it is due. */
export interface CollectOptions<Item> {
  /** Items with the same key share a list. It is a string of 1 to 2,000 characters. */
  readonly key: (item: Item) => string;
  /** How long after its first item a list is due. From 10 ms to 1 year. */
  readonly wait: Duration;
  /** A list with this many items is due at once. From 1 to 1,000; default 100. */
  readonly size?: number | undefined;
}

/** The options of one item. All others would apply to its whole list. */
export interface ItemOptions {
  /** Names the item, not a task. For four days, a call with its id and key adds nothing. */
  readonly id?: string | undefined;
  /** Added to those of the definition. All items of a list must have the same tags. */
  readonly tags?: readonly string[] | undefined;
  /** The item is added if and only if this SQL transaction commits. */
  readonly tx?: object | undefined;
}

/** The definition of a task without its handler, for {@link collected}. */
export interface CollectedDefinition<Item, Progress = unknown>
  extends Omit<
    TaskDefinition<Item, unknown, Progress>,
    "run" | "onFailed" | "unique" | "throttle" | "debounce"
  > {
  /** Runs with the items of a list that has failed or expired. */
  readonly onFailed?:
    | { call(failed: FailedTask<Item[]>, context: TaskContext): unknown }["call"]
    | undefined;
}

/** A task from {@link collected}. Callers pass an `In`, and the handler gets a list of `Item`. */
export type CollectedTask<In, Out = unknown, Progress = unknown, Item = In> = {
  readonly [COLLECTING]: unknown;
  /** Adds an item to the list of its key. Returns the handle of that list. */
  delay(item: In, options?: ItemOptions, wait?: WaitOptions): Promise<TaskHandle<Out, Progress>>;
  /** A task with other options, or with code around the handler. It collects in the same way. */
  derive<NewOut = Out>(
    extension: Omit<CollectedDefinition<Item, Progress>, "name"> & {
      readonly name?: string | undefined;
      readonly run?:
        | {
            call(
              base: Handler<Item[], Out, Progress>,
              items: Item[],
              context: TaskContext<Progress>,
            ): ReturnType<Handler<Item[], NewOut, Progress>>;
          }["call"]
        | undefined;
    },
  ): CollectedTask<In, NewOut, Progress, Item>;
} & BaseTask<In, Out, Progress>;

/** A {@link CollectedTask} for programs that add items, but must not load the handler. */
export type CollectedDeclaration<In, Out, Progress = unknown, Item = In, Returned = Out> = {
  /** Returns the definition to list in the worker's app. */
  implement(implementation: {
    readonly run: Handler<Item[], Returned, Progress>;
    readonly onFailed?:
      | { call(failed: FailedTask<Item[]>, context: TaskContext): unknown }["call"]
      | undefined;
  }): CollectedTask<In, Out, Arrived<Progress>, Item>;
} & CollectedTask<In, Out, Arrived<Progress>, Item>;

const SIZE_DEFAULT = 100;
const SIZE_MAX = 1_000;
const WAIT_MS_MIN = 10;
const WAIT_MS_MAX = 365 * 86_400_000;

/**
 * Defines a task that collects the items of many calls, and runs once for each list of them. A list
 * waits in the store, without a slot. It is due `wait` after its first item, or when it is full.
 *
 * ```ts
 * const notify = collected(
 *   { name: "notify", input: Note },
 *   { key: (note) => note.user, wait: "10m" },
 *   (notes) => sendMail(notes),
 * );
 * await notify.delay(note, { id: note.id });
 * ```
 *
 * Given the result of `declareTask` and no handler, it makes that declaration collect.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the name or an option is not allowed.
 */
export function collected<In, Out, Progress, Item, Returned>(
  declaration: TaskDeclaration<In, Out, Progress, Item, Returned>,
  options: CollectOptions<NoInfer<Item>>,
): CollectedDeclaration<In, Out, Progress, Item, Returned>;
export function collected<Schema extends StandardSchemaV1, Out, Progress = unknown>(
  definition: CollectedDefinition<StandardSchemaV1.InferOutput<Schema>, Progress> & {
    readonly input: Schema;
  },
  options: CollectOptions<StandardSchemaV1.InferOutput<Schema>>,
  handler: Handler<StandardSchemaV1.InferOutput<Schema>[], Out, Progress>,
): CollectedTask<
  StandardSchemaV1.InferInput<Schema>,
  Arrived<Out>,
  Arrived<Progress>,
  StandardSchemaV1.InferOutput<Schema>
>;
export function collected<Item, Out = unknown, Progress = unknown>(
  definition: CollectedDefinition<Item, Progress>,
  options: CollectOptions<Item>,
  handler: Handler<Item[], Out, Progress>,
): ArrivesSo<Item> extends true
  ? CollectedTask<Item, Arrived<Out>, Arrived<Progress>>
  : MistakenTask<Item, Arrived<Out>, Arrived<Progress>>;
export function collected(given: object, options: CollectOptions<never>, handler?: unknown) {
  const collecting = resolveCollecting(options);
  const task = given instanceof BaseTask ? declared(given, handler) : defined(given, handler);
  Object.assign(task, { [COLLECTING]: collecting });
  checkCollecting(task);
  return task as unknown;
}

function resolveCollecting(options: CollectOptions<never>): Collecting {
  requireKnownKeys("collected()", options, ["key", "wait", "size"]);
  const { key, wait, size = SIZE_DEFAULT } = options;
  requireFunction("key", key, "of the item, such as ({ userId }) => userId");
  return {
    key,
    waitMs: durationMs("wait", wait, WAIT_MS_MIN, WAIT_MS_MAX),
    size: requireInteger("size", size, 1, SIZE_MAX),
  };
}

function defined(definition: object, handler: unknown): BaseTask {
  if (Object(definition) !== definition || "run" in definition) {
    throw new InvalidOptionsError(
      "The first argument of collected() must be a definition without run, because the handler " +
        `is the third; got ${shown(definition)}.`,
    );
  }
  requireFunction("The handler of collected()", handler, "that takes a list of items");
  return defineTask({ ...definition, run: handler } as TaskDefinition<unknown, unknown, unknown>);
}

/** The declaration is changed, not copied: a second one of its name would not collect. */
function declared(task: BaseTask, handler: unknown): BaseTask {
  if (IS_DECLARATION in task && handler === undefined && !isListed(task)) return task;
  throw new InvalidOptionsError(
    `collected() cannot change the existing task ${task.name}. Write collected({ name }, options, ` +
      "handler), or collected(declareTask({ name }), options) and then implement({ run }).",
  );
}
