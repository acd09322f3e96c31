/**
 * Celery's canvas: combines tasks into one task, which is enqueued, scheduled, cancelled and
 * watched like any other. Results flow from left to right, and the compiler reports tasks that do
 * not fit together.
 *
 * ```ts
 * const report = chain(fetchPage, group({ words, links }), summarize);
 * const total = chain(each(countWords, { chunk: 100 }), sum);
 * await total.delay(urls);
 * ```
 *
 * Workers need to know only the parts, not the combination.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { requireInteger, requireKnownKeys, shown } from "../base/values/options.ts";
import { limitsFollowInput } from "../task/define/limit-options.ts";
import type { BaseTask, RegisteredTask } from "../task/define/task.ts";
import { isTask } from "../task/define/task-module.ts";
import { requireTaskName } from "../task/keys/names.ts";
import { STEPS_MAX } from "../task/steps/step-record.ts";
import { tagsFollowInput } from "../task/tags.ts";
import { CanvasTask } from "./canvas-task.ts";
import { warnOfGroupOptions } from "./group-options.ts";
import { schemaOfAll, schemaOfEach } from "./input-schema.ts";
import { firstUninheritedOption, type InheritedOptions } from "./part.ts";
import { isCanvas, type Plan, planOf } from "./plan.ts";

/** How a task runs for each of many inputs. */
export interface EachOptions {
  /** Number of inputs per task, which handles them one after the other. Default 1. */
  readonly chunk?: number | undefined;
  /** Most of these tasks that are waiting or running at a time. */
  readonly open?: number | undefined;
}

/**
 * Any task that can be combined. It omits the input and result types on purpose: with them, the
 * compiler would infer the types of a derived task from here instead of from its base.
 */
export interface CanvasPart {
  readonly name: string;
}

/** The result type of a task. */
type ResultOf<Task> = Task extends BaseTask<never, infer Out> ? Out : never;

/**
 * A compile-time check that a task with the input type `In` accepts a value of type `Given`. It is
 * intersected with the task's type: `unknown` changes nothing, and `Misfit` causes an error. The
 * check is needed because TypeScript compares methods bivariantly, so a task that needs more than
 * it gets would pass.
 */
type Fits<Given, In> = [Given] extends [In] ? unknown : Misfit<Given>;

/** See {@link Fits}, for two tasks of a chain. */
type After<First, Next> = Fits<ResultOf<First>, InputOf<Next>>;

/** What the compiler says of a part that cannot get the result of the one before. */
export interface Misfit<Given> {
  readonly "this task does not accept the input it would receive here": Given;
}

/** The input type of a task; `never` for anything that is not a task. */
type InputOf<Task> = Task extends BaseTask<infer In, unknown> ? In : never;

/** The intersection of several tasks' input types, inferred from a union of functions. */
type InputOfAll<Parts> = {
  readonly [Name in keyof Parts]: Parts[Name] extends BaseTask<infer In, unknown>
    ? (input: In) => void
    : never;
}[keyof Parts] extends (input: infer All) => void
  ? All
  : never;

/** Runs one task after the other; each gets the result of the one before. */
export function chain<A extends CanvasPart, B extends CanvasPart>(
  a: A,
  b: B & After<A, B>,
): BaseTask<InputOf<A>, ResultOf<B>>;
export function chain<A extends CanvasPart, B extends CanvasPart, C extends CanvasPart>(
  a: A,
  b: B & After<A, B>,
  c: C & After<B, C>,
): BaseTask<InputOf<A>, ResultOf<C>>;
export function chain<
  A extends CanvasPart,
  B extends CanvasPart,
  C extends CanvasPart,
  D extends CanvasPart,
>(
  a: A,
  b: B & After<A, B>,
  c: C & After<B, C>,
  d: D & After<C, D>,
): BaseTask<InputOf<A>, ResultOf<D>>;
export function chain<
  A extends CanvasPart,
  B extends CanvasPart,
  C extends CanvasPart,
  D extends CanvasPart,
  E extends CanvasPart,
>(
  a: A,
  b: B & After<A, B>,
  c: C & After<B, C>,
  d: D & After<C, D>,
  e: E & After<D, E>,
): BaseTask<InputOf<A>, ResultOf<E>>;
export function chain(...tasks: readonly unknown[]): unknown {
  if (tasks.length < 2) throw new InvalidOptionsError("A chain needs at least two tasks.");
  const parts = tasks.map(requirePart);
  // Nested chains are flattened.
  const plan = (inherited: InheritedOptions): Plan => ({
    chain: parts.flatMap((part) => {
      const own = planOf(part, inherited);
      return "chain" in own ? own.chain : [own];
    }),
  });
  return new CanvasTask({ parts, plan, input: parts[0]?.input });
}

/**
 * Runs several tasks in parallel with the same input; returns their results by name. If one fails,
 * the others are cancelled.
 */
export function group<const Parts extends Readonly<Record<string, CanvasPart>>>(
  parts: Parts & {
    readonly [Name in keyof Parts]: Fits<InputOfAll<Parts>, InputOf<Parts[Name]>>;
  },
): BaseTask<InputOfAll<Parts>, { -readonly [Name in keyof Parts]: ResultOf<Parts[Name]> }>;
export function group(parts: unknown, options?: unknown): unknown {
  const named = Object.entries(Object(parts)).map(([name, task]) => ({
    name: requireTaskName(name, "The name of a part of a group"),
    part: requirePart(task),
  }));
  if (named.length === 0) {
    throw new InvalidOptionsError(
      `A group must be an object that maps names to tasks; got ${shown(parts)}.`,
    );
  }
  if (named.length > STEPS_MAX) {
    throw new InvalidOptionsError(
      `A group can have at most ${STEPS_MAX} parts. Use each() for a list.`,
    );
  }
  warnOfGroupOptions(options);
  return new CanvasTask({
    parts: named.map(({ part }) => part),
    plan: (inherited) => ({
      group: Object.fromEntries(named.map(({ name, part }) => [name, planOf(part, inherited)])),
    }),
    input: schemaOfAll(named.map(({ part }) => part.input)),
  });
}

/** Runs a task for each item of a list; returns the list of results in the same order. */
export function each<In, Out>(
  task: BaseTask<In, Out>,
  options: EachOptions = {},
): BaseTask<readonly In[], Out[]> {
  requireKnownKeys("each", options, ["chunk", "open"]);
  const numbers = Object.entries(options).filter(([, value]) => value !== undefined);
  for (const [name, value] of numbers) requireInteger(name, value, 1, 10_000);
  const part = requirePart(task);
  if (options.chunk !== undefined) requireChunks(part);
  return new CanvasTask({
    parts: [part],
    plan: (inherited) => ({ each: planOf(part, inherited), ...Object.fromEntries(numbers) }),
    input: schemaOfEach(part.input),
  });
}

/**
 * Checks that a value is a task. A nested canvas is merged into the outer one's plan, so it may
 * have only those options that its parts inherit.
 */
function requirePart(task: unknown): RegisteredTask {
  if (!isTask(task)) {
    throw new InvalidOptionsError(`Each part of a canvas must be a task; got ${shown(task)}.`);
  }
  const own = isCanvas(task) ? firstUninheritedOption(task) : undefined;
  if (own === undefined) return task;
  throw new InvalidOptionsError(
    `A nested canvas cannot have its own ${own}. Set it on the outer canvas or on the parts, or ` +
      "derive the inner canvas with a name and list it in createApp({ tasks: [...] }).",
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if its inputs cannot share a task. */
function requireChunks({ name, isolate = "inline", limit, tags }: RegisteredTask): void {
  const why =
    (isolate !== "inline" && "runs isolated") ||
    (tagsFollowInput(tags) && "has tags that depend on its input") ||
    (limitsFollowInput(limit) && "has a limit that depends on its input");
  if (why)
    throw new InvalidOptionsError(
      `${name} ${why}, so it cannot be chunked. Remove the chunk option.`,
    );
}
