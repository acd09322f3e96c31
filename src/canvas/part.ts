/**
 * Converts between a task of a canvas (a "part") and its entry in the stored plan (`plan.ts`). The
 * entry has the task's name and options, so a worker without its definition can start it.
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

type Planned = OptionWith<{ given: { delay: 1 }; steps: { part: "yes" | "late" } }>;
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

/** The {@link SharedOptions} among others. */
export function sharedIn(options: TaskOptions): SharedOptions {
  return defined(SHARED.map((option) => [option, options[option]]));
}

/** The first option of a canvas that holds for it as a whole; `undefined` if it has none. */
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
 * The plan of a single task.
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
  // Workers take the policy and time limit of a listed task from their own definition.
  const policy = (option: "retry" | "timeout") =>
    changes?.[option] ?? (task[option] === undefined ? shared[option] : undefined);
  const planned = (option: Planned): readonly [string, unknown] => {
    if (option === "retry" || option === "timeout") return [option, policy(option)];
    if (option === "atMostOnce") return [option, task.atMostOnce || shared.atMostOnce];
    if (option === "limit" ? keyed : option === "tags" && tagged) return ["keyed", true];
    return [option, task[option] ?? shared[option as Shared]];
  };
  const plan: TaskPlan = defined([["task", name], ...PLANNED.map(planned)]);
  // The worker that plays the canvas may not have the definition.
  warnOfStep(task, "part");
  DEFINITIONS.set(plan, task);
  return plan;
}

/** compat(data): the fields that older versions know. Only these decide the keys of claims. */
const CLAIMED = ["task", "queue", "priority", "totalTimeout", "expiresIn"];

/** The text by which canvases with the same claim are told apart. */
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
  // Every part of a canvas passes here whenever it is played.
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

function defined<Made>(members: readonly (readonly [string, unknown])[]): Made {
  return Object.fromEntries(members.filter(([, value]) => value !== undefined)) as Made;
}
