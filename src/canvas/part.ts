/**
 * A canvas (`chain`, `group`, `each`) is stored as a JSON "plan", and each task in it is a "part".
 * This file converts a task to its entry in the plan (`taskPlan`) when the canvas is enqueued, and
 * back to something that `ctx.run` accepts (`stepOf`) when a worker executes the plan.
 *
 * The entry has the task's name and options, such as `{ task: "resize", queue: "images" }`, so that
 * a worker without the task's definition can start it. Which options are stored is selected from
 * the table of all task options in `enqueue-options.ts`.
 */
import {
  type DelayOptions,
  type OptionWith,
  optionsWhere,
  TASK_OPTIONS,
  type TaskOptions,
} from "../task/define/enqueue-options.ts";
import { hasBudget, type LimitsOption, limitsFollowInput } from "../task/define/limit-options.ts";
import { warnOfStep } from "../task/define/option-warning.ts";
import type { BaseTask, RegisteredTask } from "../task/define/task.ts";
import { changesOf, isListed, needsName } from "../task/define/variant.ts";
import { tagsFollowInput } from "../task/tags.ts";

/** The names in `PLANNED`, as a type. */
type Planned = OptionWith<{ given: { delay: 1 }; steps: { part: "yes" | "late" } }>;
/** The names in `SHARED`, as a type. */
type Shared = OptionWith<{ reaches: { parts: true }; defined: object }>;

/** The options that apply to a part and can be stored. */
const PLANNED = optionsWhere(
  ({ given, steps }) => given.delay && (steps?.part === "yes" || steps?.part === "late"),
) as readonly Planned[];

/** A single task, with the options from its definition that its worker needs. */
export interface TaskPlan extends Pick<DelayOptions, Exclude<Planned, "limit">> {
  readonly task: string;
  readonly limit?: LimitsOption;
  /** Its limit or tags follow from its input, so only a worker with its definition can start it. */
  readonly keyed?: true;
}

/** Options of a canvas that hold for each of its parts, unless the part has its own. */
const SHARED = optionsWhere(({ reaches, steps }) => reaches.parts && steps) as readonly Shared[];

/** See {@link SHARED}. */
export type SharedOptions = Pick<DelayOptions, Shared>;

/** Picks from `options` those that the parts of a canvas inherit. */
export function sharedIn(options: TaskOptions): SharedOptions {
  return withoutUndefined(SHARED.map((option) => [option, options[option]]));
}

/** The name of the first option that is set, and that parts do not inherit; else `undefined`. */
export function ownIn(options: TaskOptions): string | undefined {
  const shared: readonly string[] = SHARED;
  return TASK_OPTIONS.find(
    (option) => options[option as keyof TaskOptions] !== undefined && !shared.includes(option),
  );
}

const DEFINITIONS = new WeakMap<TaskPlan, RegisteredTask>();

/** The task from which a plan was made in this process. */
export function definitionOf(plan: TaskPlan): RegisteredTask | undefined {
  return DEFINITIONS.get(plan);
}

/**
 * The plan entry of a single task. `shared` has the options that it inherits from its canvas.
 *
 * A task may be a variant, made with `derive`, of one that an app lists. Workers know only the
 * listed task, so the variant's `changes` must be stored in the entry, which is impossible for a
 * function.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) if it was derived in a way that workers cannot know.
 */
export function taskPlan(task: RegisteredTask, shared: SharedOptions): TaskPlan {
  const changes = changesOf(task);
  const { name, limit, tags } = task;
  const keyed = limitsFollowInput(limit);
  if (keyed && changes?.limit && isListed(task))
    throw needsName(task, `function in ${hasBudget(limit) ? "limit" : "limit.key"}`);
  const tagged = tagsFollowInput(tags);
  if (tagged && changes?.tags && isListed(task)) throw needsName(task, "function in tags");
  // Workers take `retry` and `timeout` from their own definition. So store only a variant's change,
  // or the canvas's value if the task has none.
  const policy = (option: "retry" | "timeout") =>
    changes?.[option] ?? (task[option] === undefined ? shared[option] : undefined);
  const planned = (option: Planned): readonly [string, unknown] => {
    if (option === "retry" || option === "timeout") return [option, policy(option)];
    if (option === "atMostOnce") return [option, task.atMostOnce || shared.atMostOnce];
    if (option === "limit" ? keyed : option === "tags" && tagged) return ["keyed", true];
    return [option, task[option] ?? shared[option as Shared]];
  };
  const plan: TaskPlan = withoutUndefined([["task", name], ...PLANNED.map(planned)]);
  // Warn now of options that a part ignores: the executing worker may lack the definition.
  warnOfStep(task, "part");
  DEFINITIONS.set(plan, task);
  return plan;
}

/**
 * compat(data): the fields of an entry that older versions know. Only these go into `claimText`, so
 * that all versions compute the same keys.
 */
const CLAIMED = ["task", "queue", "priority", "totalTimeout", "expiresIn"];

/**
 * A text that identifies a plan. Its hash separates the `unique`, `throttle` and `debounce` keys of
 * different canvases.
 */
export function claimText(plan: unknown): string {
  return JSON.stringify(plan, (_key, value: unknown) => {
    if (typeof (Object(value) as Partial<TaskPlan>).task !== "string") return value;
    return Object.fromEntries(
      Object.entries(value as object).filter(([at]) => CLAIMED.includes(at)),
    );
  });
}

/**
 * A planned task as `ctx.run` takes it: with the options of its plan, and for the rest those of
 * `known`, the definition that this worker has.
 */
export function stepOf(plan: TaskPlan, known: RegisteredTask | undefined): BaseTask {
  const step: Record<string, unknown> = {
    name: plan.task,
    input: known?.input,
    agentOf: known?.agentOf,
    callsAgent: known ? known.callsAgent : plan.whileDrained,
    run: notRunnable,
    bind: notRunnable,
  };
  // A plain loop, because this runs for every part each time a canvas is replayed.
  for (const option of TASK_OPTIONS as (keyof TaskOptions)[]) {
    const value = (plan as TaskOptions)[option] ?? known?.[option];
    if (value !== undefined) step[option] = value;
  }
  return step as unknown as BaseTask;
}

/** Stands in for the handler, which only the part's own worker calls. */
function notRunnable(): never {
  throw new Error("A part of a canvas can only run as a step.");
}

function withoutUndefined<Made>(members: readonly (readonly [string, unknown])[]): Made {
  return Object.fromEntries(members.filter(([, value]) => value !== undefined)) as Made;
}
