/**
 * A canvas (`chain`, `group`, `each`) is stored as a JSON "plan", and each task in it is a "part".
 * This file converts a task to its entry in the plan (`taskPlan`) when the canvas is enqueued, and
 * back to something that `ctx.run` accepts (`stepOf`) when a worker executes the plan.
 *
 * The entry has the task's name and options, such as `{ task: "resize", queue: "images" }`, so that
 * a worker without the task's definition can start it.
 */

import { refuseCollected } from "../task/define/collecting.ts";
import {
  type DelayOptions,
  type OptionWith,
  optionsWhere,
  TASK_OPTIONS,
  type TaskOptions,
} from "../task/define/enqueue-options.ts";
import { AGENT_OF, BIND, CALLS_AGENT } from "../task/define/internal-members.ts";
import { hasBudget, type LimitsOption, limitsFollowInput } from "../task/define/limit-options.ts";
import { withAttempts } from "../task/define/retry-policy.ts";
import type { BaseTask, RegisteredTask } from "../task/define/task.ts";
import { changesOf, isListed, needsName, noteDerived } from "../task/define/variant.ts";
import { tagsFollowInput } from "../task/tags.ts";

/** The names in `PLANNED`, as a type. */
type Planned = OptionWith<{ given: { delay: 1 }; steps: { part: "yes" | "late" } }>;
/** The names in `INHERITED`, as a type. */
type Inherited = OptionWith<{ reaches: { parts: true }; defined: object }>;

/**
 * The options that an entry stores, such as `queue`, `priority`, `tags`, `limit` and `retry`. They
 * are those in the table of all options that `delay` accepts and that apply to a part.
 */
const PLANNED = optionsWhere(
  ({ given, steps }) => given.delay && (steps?.part === "yes" || steps?.part === "late"),
) as readonly Planned[];

/** A single task, with the options from its definition that its worker needs. */
export interface TaskPlan extends Pick<DelayOptions, Exclude<Planned, "limit">> {
  readonly task: string;
  readonly limit?: LimitsOption;
  /** Its limit or tags follow from its input, so only a worker with its definition can start it. */
  readonly keyed?: true;
  /** `limit` comes from `derive`, so no worker adds the limits of its definition. */
  readonly ownLimit?: true;
  /** `derive` has waived the `unique`, `throttle` or `debounce` of its definition. */
  readonly unique?: false;
}

/** The options that parts inherit from their canvas, such as `retry`, `timeout` and `when`. */
const INHERITED = optionsWhere(
  ({ reaches, steps }) => reaches.parts && steps,
) as readonly Inherited[];

/** See {@link INHERITED}. */
export type InheritedOptions = Pick<DelayOptions, Inherited>;

/** Picks the options that the parts of a canvas inherit: from `options`, else from `defaults`. */
export function inheritedOptionsOf(
  options: TaskOptions,
  defaults: TaskOptions = {},
): InheritedOptions {
  const retry = withAttempts(options.retry, defaults.retry);
  const own = (option: Inherited) => (option === "retry" ? retry : options[option]);
  return withoutUndefined(INHERITED.map((option) => [option, own(option) ?? defaults[option]]));
}

/** The name of the first option that is set, and that parts do not inherit; else `undefined`. */
export function firstUninheritedOption(options: TaskOptions): string | undefined {
  const inherited: readonly string[] = INHERITED;
  return TASK_OPTIONS.find(
    (option) => options[option as keyof TaskOptions] !== undefined && !inherited.includes(option),
  );
}

const DEFINITIONS = new WeakMap<TaskPlan, RegisteredTask>();

/** The task from which a plan was made in this process. */
export function definitionOf(plan: TaskPlan): RegisteredTask | undefined {
  return DEFINITIONS.get(plan);
}

/**
 * The plan entry of a single task. `inherited` has the options from its canvas.
 *
 * A task may be a variant, made with `derive`, of one that an app lists. Workers know only the
 * listed task, so the variant's `changes` must be stored in the entry, which is impossible for a
 * function.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) if it was derived in a way that workers cannot know.
 */
export function taskPlan(task: RegisteredTask, inherited: InheritedOptions): TaskPlan {
  refuseCollected(task, "part of a chain or group");
  const changes = changesOf(task);
  const { name, limit, tags } = task;
  const hasComputedLimit = limitsFollowInput(limit);
  if (hasComputedLimit && changes?.limit && isListed(task))
    throw needsName(task, `function in ${hasBudget(limit) ? "limit" : "limit.key"}`);
  const hasComputedTags = tagsFollowInput(tags);
  if (hasComputedTags && changes?.tags && isListed(task)) throw needsName(task, "function in tags");
  // Workers take `retry` and `timeout` from their own definition. So store only a variant's change,
  // or what the canvas adds.
  const retry = withAttempts(changes?.retry, inherited.retry) ?? addedRetry(task, inherited);
  const timeout = changes?.timeout ?? (task.timeout === undefined ? inherited.timeout : undefined);
  const fieldOf = (option: Planned): readonly [string, unknown] => {
    if (option === "retry") return [option, retry];
    if (option === "timeout") return [option, timeout];
    if (option === "atMostOnce") return [option, task.atMostOnce || inherited.atMostOnce];
    // A function of the input cannot be stored, so the entry only says that there is one.
    if (option === "limit" && hasComputedLimit) return ["keyed", true];
    if (option === "tags" && hasComputedTags) return ["keyed", true];
    return [option, task[option] ?? inherited[option as Inherited]];
  };
  const ownLimit = changes?.limit === undefined || hasComputedLimit ? undefined : true;
  const plan: TaskPlan = withoutUndefined([
    ["task", name],
    ...PLANNED.map(fieldOf),
    ["ownLimit", ownLimit],
    ["unique", changes?.unique === false ? false : undefined],
  ]);
  DEFINITIONS.set(plan, task);
  return plan;
}

/** The canvas's policy for a task that has none, or its attempts for a policy that lacks them. */
function addedRetry({ retry: own }: RegisteredTask, { retry }: InheritedOptions) {
  if (own === undefined) return retry;
  if (own.attempts !== undefined || retry?.attempts === undefined) return undefined;
  // Functions and classes cannot be stored. A worker applies the definition's conditions anyway.
  const { retryIf: _retryIf, noRetry: _noRetry, backoff, ...numbers } = own;
  return { ...numbers, ...(typeof backoff === "string" && { backoff }), attempts: retry.attempts };
}

/**
 * compat(data): the fields of an entry that older versions know. Only these identify a plan, so
 * that all versions compute the same keys.
 */
const CLAIMED = ["task", "queue", "priority", "totalTimeout", "expiresIn"];

/**
 * A text that identifies a plan. Its hash separates the `unique`, `throttle` and `debounce` keys of
 * different canvases.
 */
export function planIdentityText(plan: unknown): string {
  return JSON.stringify(plan, (_key, value: unknown) => {
    if (typeof (Object(value) as Partial<TaskPlan>).task !== "string") return value;
    return Object.fromEntries(
      Object.entries(value as object).filter(([field]) => CLAIMED.includes(field)),
    );
  });
}

/**
 * A planned task as `ctx.run` takes it: with the options of its plan, and for the rest those of
 * its definition, if this worker has that.
 */
export function stepOf(plan: TaskPlan, definition: RegisteredTask | undefined): BaseTask {
  const step: Record<PropertyKey, unknown> = {
    name: plan.task,
    input: definition?.input,
    [AGENT_OF]: definition?.[AGENT_OF],
    // Only a task that calls an agent may have `whileDrained`, so that option implies it.
    [CALLS_AGENT]: definition ? definition[CALLS_AGENT] : plan.whileDrained,
    run: notRunnable,
    [BIND]: notRunnable,
  };
  // A plain loop, because this runs for every part each time a canvas is replayed.
  for (const option of TASK_OPTIONS as (keyof TaskOptions)[]) {
    const value = (plan as TaskOptions)[option] ?? definition?.[option];
    if (value !== undefined) step[option] = value;
  }
  const task = step as unknown as BaseTask;
  if (plan.ownLimit) noteDerived(task, { name: plan.task }, { limit: plan.limit ?? false });
  return task;
}

/** Stands in for the handler, which only the part's own worker calls. */
function notRunnable(): never {
  throw new Error("A part of a canvas can only run as a step.");
}

function withoutUndefined<Made>(members: readonly (readonly [string, unknown])[]): Made {
  return Object.fromEntries(members.filter(([, value]) => value !== undefined)) as Made;
}
