/**
 * Executes a canvas: a combination of tasks made with `chain`, `group` or `each`.
 *
 * A canvas is stored with its input as a "plan", a JSON tree whose leaves, the "parts", name tasks.
 * For example, `chain(a, group({ b, c }))` has the plan `{ chain: [{ task: "a" }, { group: { b: {
 * task: "b" }, c: { task: "c" } } }] }`.
 *
 * Every worker has the built-in `PlanWorkflow`, whose handler calls `executePlan`. That walks the
 * plan, and calls `ctx.run` for a task, `ctx.all` for a group, and `ctx.map` for `each`.
 */

import { CANVAS, kindOf, standInOf } from "../base/values/canvas-names.ts";
import type { TaskContext } from "../task/define/context.ts";
import type { DelayOptions } from "../task/define/enqueue-options.ts";
import { WRAP } from "../task/define/internal-members.ts";
import type { Registry } from "../task/define/registry.ts";
import { warnOfClaimedPart } from "../task/define/step-claims.ts";
import type { RunOptions } from "../task/define/steps.ts";
import { BaseTask, type RegisteredTask } from "../task/define/task.ts";
import {
  type InheritedOptions,
  inheritedOptionsOf,
  stepOf,
  type TaskPlan,
  taskPlan,
} from "./part.ts";

/** Combined tasks as data. The plan is stored with the input, so any worker can run it. */
export type Plan =
  | TaskPlan
  | { readonly chain: readonly Plan[] }
  | { readonly group: Readonly<Record<string, Plan>> }
  | EachPlan;

/** A plan for each of many inputs. `chunk` and `open` are the options of `each()`. */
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
 * The plan of a task: that of a canvas, or just the task. Options in `inherited` hold for the parts
 * that have none of their own. A canvas's `WRAP` builds its stored input, which has the plan.
 */
export function planOf(task: RegisteredTask, inherited: InheritedOptions = {}): Plan {
  if (!isCanvas(task)) return taskPlan(task, inherited);
  return (task[WRAP](undefined, inheritedOptionsOf(task, inherited)) as CanvasInput).plan;
}

/** Whether a task is a canvas, also one of another copy of the package. */
export function isCanvas(
  task: RegisteredTask,
): task is RegisteredTask & Required<Pick<RegisteredTask, typeof WRAP>> {
  return task.name === CANVAS && task[WRAP] !== undefined;
}

/** Number of single tasks in a plan, and number of lists of tasks. */
export function countPlanTasks(plan: Plan): { readonly tasks: number; readonly lists: number } {
  if ("task" in plan) return { tasks: 1, lists: 0 };
  if ("each" in plan) return { tasks: 0, lists: 1 };
  const counts = Object.values("chain" in plan ? plan.chain : plan.group).map(countPlanTasks);
  const sum = (of: "tasks" | "lists") => counts.reduce((total, count) => total + count[of], 0);
  return { tasks: sum("tasks"), lists: sum("lists") };
}

/**
 * Executes a plan, with each of its tasks as a step of the current workflow. `at` is the path to
 * this node of the plan, from which steps get names such as `2.b.resize`.
 */
export function executePlan(
  plan: Plan,
  input: unknown,
  ctx: Steps,
  find: Find,
  at: readonly string[] = [],
): Promise<unknown> {
  const executeChild = (child: Plan, childInput: unknown, name: string) =>
    executePlan(child, childInput, ctx, find, [...at, name]);
  if ("task" in plan) {
    const task = taskToRun(plan, find);
    return ctx.run(task, input, { as: nameAt([...at, plan.task]), ...policyOf(plan) });
  }
  if ("chain" in plan) return executeChain(plan.chain, input, executeChild);
  if ("group" in plan) {
    const children = Object.entries(plan.group);
    const results = children.map(([name, child]) => [name, executeChild(child, input, name)]);
    return ctx.all(Object.fromEntries(results));
  }
  return executeEach(plan, input, ctx, find, at);
}

/** Joins a path into a step name. That must begin with a letter or digit, so `_` gets a prefix. */
function nameAt(at: readonly string[]): string {
  return at.join(".").replace(/^_/, "0_");
}

/**
 * The task to pass to `ctx.run` for a part. If the part's limit or tags depend on its input
 * (`keyed`), only its definition can compute them. A worker that lacks the definition therefore
 * wraps the part `resize` in a canvas named `etask.canvas.resize`, which only workers with the
 * definition take.
 */
function taskToRun(plan: TaskPlan, find: Find): BaseTask {
  const definition = find(plan);
  if (definition || !plan.keyed) return stepOf(plan, definition);
  const { queue, priority, tags, task } = plan;
  return Object.assign(workflowOf(plan, find), { name: standInOf(task), queue, priority, tags });
}

/** The `retry` and `timeout` of a plan entry, as step options that override the definition. */
function policyOf({ retry, timeout }: TaskPlan): Pick<TaskPlan, "retry" | "timeout"> {
  return { ...(retry && { retry }), ...(timeout !== undefined && { timeout }) };
}

/**
 * Runs the links of a chain, from the one at `index` on. Where possible, a link gets the promise of
 * the previous result as its input. The steps are then all requested at once, and each starts when
 * the previous one has ended, without running the workflow's handler in between.
 */
function executeChain(
  links: readonly Plan[],
  input: unknown,
  executeLink: (link: Plan, input: unknown, name: string) => Promise<unknown>,
  index = 0,
): Promise<unknown> {
  const link = links[index] as Plan;
  const result = executeLink(link, input, String(index + 1));
  if (index + 1 === links.length) return result;
  const executeRest = (next: unknown) => executeChain(links, next, executeLink, index + 1);
  return canPassAsPromise(link) ? executeRest(result) : result.then(executeRest);
}

/**
 * Whether the promise of this plan's result can be passed unresolved as the next link's input. That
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

async function executeEach(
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
  const inner = "task" in each ? taskToRun(each, find) : workflowOf(each, find);
  return (await ctx.map(inner, (await input) as unknown[], options)).toArray();
}

/** A task that executes always the same plan. */
function workflowOf(plan: Plan, find: Find): BaseTask {
  const wrap = (input: unknown, options?: DelayOptions) => canvasInput(plan, input, options);
  return Object.assign(new PlanWorkflow(find), { [WRAP]: wrap });
}

/** Runs every canvas. */
class PlanWorkflow extends BaseTask {
  readonly name: string = CANVAS;
  readonly #find: Find;

  constructor(find: Find) {
    super();
    this.#find = find;
  }

  run(stored: unknown, ctx: TaskContext): Promise<unknown> {
    const { plan, input } = stored as CanvasInput;
    const { headers, ...tree } = plan;
    // The claims of its parts were checked at the enqueue, and a stored canvas is past that.
    const options = { unique: false, ...(headers && { headers }) } as const;
    return executePlan(tree, input, withOptions(ctx, options), this.#find);
  }
}

/** Wraps a context so that every task that it starts gets these options. */
function withOptions(ctx: Steps, shared: Pick<RunOptions, "unique" | "headers">): Steps {
  return {
    run: (task: BaseTask, input?: unknown, options?: object) =>
      ctx.run(task, input, { ...options, ...shared }) as Promise<never>,
    map: (task, inputs, options) => ctx.map(task, inputs, { ...options, ...shared }),
    all: (parts) => ctx.all(parts),
  };
}

/** Extends a worker's registry with the built-in workflow that executes plans. */
export function withCanvas(registry: Pick<Registry, "find">): Pick<Registry, "find"> {
  const canvas = new PlanWorkflow((plan) => {
    const definition = registry.find(plan.task);
    if (definition && plan.unique !== false) warnOfClaimedPart(definition);
    return definition;
  });
  const find = (name: string) => {
    const neededTask = kindOf(name);
    if (neededTask === undefined) return canvas;
    const definition = registry.find(neededTask);
    // A wrapper such as `etask.canvas.resize` runs as a canvas, but only where `resize` is defined.
    const isWrapper = neededTask !== name;
    return isWrapper && definition ? canvas : definition;
  };
  return { find };
}
