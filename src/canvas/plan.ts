/**
 * Executes a canvas: a combination of tasks made with `chain`, `group` or `each`.
 *
 * A canvas is stored with its input as a "plan", a JSON tree whose leaves, the "parts", name tasks.
 * For example, `chain(a, group({ b, c }))` has the plan `{ chain: [{ task: "a" }, { group: { b: {
 * task: "b" }, c: { task: "c" } } }] }`.
 *
 * Every worker has a built-in workflow, `CanvasPlayer`, whose handler calls `play`. That walks the
 * plan, and calls `ctx.run` for a task, `ctx.all` for a group, and `ctx.map` for `each`.
 */
import { CANVAS, kindOf, standInOf } from "../base/values/canvas-names.ts";
import type { TaskContext } from "../task/define/context.ts";
import type { DelayOptions } from "../task/define/enqueue-options.ts";
import type { TaskHeaders } from "../task/define/headers.ts";
import type { Registry } from "../task/define/registry.ts";
import { BaseTask, type RegisteredTask } from "../task/define/task.ts";
import { type SharedOptions, sharedIn, stepOf, type TaskPlan, taskPlan } from "./part.ts";

/** Combined tasks as data. The plan is stored with the input, so any worker can run it. */
export type Plan =
  | TaskPlan
  | { readonly chain: readonly Plan[] }
  | { readonly group: Readonly<Record<string, Plan>> }
  | EachPlan;

/** A plan for each of many inputs. */
interface EachPlan {
  readonly each: Plan;
  readonly chunk?: number;
  readonly open?: number;
}

/** Looks up the definition of a part; returns `undefined` if this process does not have it. */
export type Find = (plan: TaskPlan) => RegisteredTask | undefined;

/** The stored input of a canvas: the plan, and the input of the whole. */
export interface CanvasInput {
  /** With the headers of the call, which all parts get. */
  readonly plan: Plan & Pick<DelayOptions, "headers">;
  readonly input?: unknown;
}

/** The input to store for a call of a canvas. */
export function canvasInput(
  plan: Plan,
  input: unknown,
  { headers }: DelayOptions = {},
): CanvasInput {
  return { plan: headers ? { ...plan, headers } : plan, ...(input !== undefined && { input }) };
}

/** What a canvas needs of its context. */
type Steps = Pick<TaskContext, "run" | "map" | "all">;

/**
 * The plan of a task: that of a canvas, or just the task. Options in `shared` hold for the parts
 * that have none of their own.
 */
export function planOf(task: RegisteredTask, shared: SharedOptions = {}): Plan {
  if (!isCanvas(task)) return taskPlan(task, shared);
  return (task.wrap(undefined, { ...shared, ...sharedIn(task) }) as CanvasInput).plan;
}

/** Whether a task is a canvas, also one of another copy of the package. */
export function isCanvas(
  task: RegisteredTask,
): task is RegisteredTask & Required<Pick<RegisteredTask, "wrap">> {
  return task.name === CANVAS && task.wrap !== undefined;
}

/** Number of single tasks in a plan, and number of lists of tasks. */
export function partsOf(plan: Plan): { readonly tasks: number; readonly lists: number } {
  if ("task" in plan) return { tasks: 1, lists: 0 };
  if ("each" in plan) return { tasks: 0, lists: 1 };
  const parts = Object.values("chain" in plan ? plan.chain : plan.group).map(partsOf);
  const sum = (of: "tasks" | "lists") => parts.reduce((total, part) => total + part[of], 0);
  return { tasks: sum("tasks"), lists: sum("lists") };
}

/**
 * Executes a plan, with each of its tasks as a step of the current workflow. `at` is the path to
 * this node of the plan, from which steps get names such as `2.b.resize`.
 */
export function play(
  plan: Plan,
  input: unknown,
  ctx: Steps,
  find: Find,
  at: readonly string[] = [],
): Promise<unknown> {
  const part = (one: Plan, given: unknown, name: string) =>
    play(one, given, ctx, find, [...at, name]);
  if ("task" in plan) {
    return ctx.run(partOf(plan, find), input, {
      as: nameAt([...at, plan.task]),
      ...policyOf(plan),
    });
  }
  if ("chain" in plan) return inSequence(plan.chain, input, part);
  if ("group" in plan) {
    const names = Object.entries(plan.group);
    return ctx.all(Object.fromEntries(names.map(([name, one]) => [name, part(one, input, name)])));
  }
  return playEach(plan, input, ctx, find, at);
}

/** Joins a path into a step name. That must begin with a letter or digit, so `_` gets a prefix. */
function nameAt(at: readonly string[]): string {
  return at.join(".").replace(/^_/, "0_");
}

/**
 * The task to pass to `ctx.run` for a part. If the part's limit or tags depend on its input
 * (`keyed`), only its definition can compute them. A worker that lacks the definition therefore
 * wraps the part in a canvas of its own, under a name that only workers with the definition take.
 */
function partOf(plan: TaskPlan, find: Find): BaseTask {
  const known = find(plan);
  if (known || !plan.keyed) return stepOf(plan, known);
  const { queue, priority, tags, task } = plan;
  const canvas = player(plan, find);
  return Object.assign(canvas, { name: standInOf(task), queue, priority, tags });
}

/** The `retry` and `timeout` of a plan entry, as step options that override the definition. */
function policyOf({ retry, timeout }: TaskPlan): Pick<TaskPlan, "retry" | "timeout"> {
  return { ...(retry && { retry }), ...(timeout !== undefined && { timeout }) };
}

/**
 * Runs the parts of a chain, from the index `done` on. Where possible, a part gets the promise of
 * the previous result as its input. The steps are then all requested at once, and each starts when
 * the previous one has ended, without running the workflow's handler in between.
 */
function inSequence(
  parts: readonly Plan[],
  input: unknown,
  play: (part: Plan, input: unknown, name: string) => Promise<unknown>,
  done = 0,
): Promise<unknown> {
  const part = parts[done] as Plan;
  const result = play(part, input, String(done + 1));
  if (done + 1 === parts.length) return result;
  const goOn = (given: unknown) => inSequence(parts, given, play, done + 1);
  return canPassAsPromise(part) ? goOn(result) : result.then(goOn);
}

/**
 * Whether the promise of this plan's result can be passed unresolved as the next part's input. That
 * works for the promise of a task, and for a group of such promises, but not for `each`.
 */
function canPassAsPromise(plan: Plan): boolean {
  if ("group" in plan) return Object.values(plan.group).every(endsInTask);
  return endsInTask(plan);
}

function endsInTask(plan: Plan): boolean {
  if ("chain" in plan)
    return plan.chain.every(canPassAsPromise) && endsInTask(plan.chain.at(-1) as Plan);
  return "task" in plan;
}

async function playEach(
  { each, chunk, open }: EachPlan,
  input: unknown,
  ctx: Steps,
  find: Find,
  at: readonly string[],
): Promise<unknown> {
  const options = {
    as: nameAt([...at, "each"]),
    ...("task" in each && policyOf(each)),
    ...(chunk !== undefined && { chunk }),
    ...(open !== undefined && { open }),
  };
  const inner = "task" in each ? partOf(each, find) : player(each, find);
  return (await ctx.map(inner, (await input) as unknown[], options)).toArray();
}

/** A task that executes always the same plan. */
function player(plan: Plan, find: Find): BaseTask {
  const task = new CanvasPlayer(find);
  task.wrap = (input, options) => canvasInput(plan, input, options);
  return task;
}

/** Runs every canvas. */
class CanvasPlayer extends BaseTask {
  readonly name: string = CANVAS;
  wrap?: (input: unknown, options?: DelayOptions) => unknown;
  readonly #find: Find;

  constructor(find: Find) {
    super();
    this.#find = find;
  }

  run(given: unknown, ctx: TaskContext): Promise<unknown> {
    const { plan, input } = given as CanvasInput;
    const { headers, ...own } = plan;
    return play(own, input, headers ? withHeaders(ctx, headers) : ctx, this.#find);
  }
}

/** Wraps a context so that every task that it starts gets these headers. */
function withHeaders(ctx: Steps, headers: TaskHeaders): Steps {
  return {
    run: (task: BaseTask, input?: unknown, options?: object) =>
      ctx.run(task, input, { ...options, headers }) as Promise<never>,
    map: (task, inputs, options) => ctx.map(task, inputs, { ...options, headers }),
    all: (parts) => ctx.all(parts),
  };
}

/** Extends a worker's registry with the built-in workflow that executes plans. */
export function withCanvas(registry: Pick<Registry, "find">): Pick<Registry, "find"> {
  const canvas = new CanvasPlayer((plan) => registry.find(plan.task));
  const find = (name: string) => {
    // `kind` is the task that a worker must know for this name: none for a canvas, the wrapped task
    // for a wrapper from `partOf`, and otherwise the name itself.
    const kind = kindOf(name);
    const known = kind === undefined ? canvas : registry.find(kind);
    return known && kind !== name ? canvas : known;
  };
  return { find };
}
