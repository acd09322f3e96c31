/**
 * A *canvas* is a composition of tasks, such as a chain or a group. It runs as a built-in task
 * named `etask.canvas`, which every worker can run. A worker that needs the definition of a part,
 * but lacks it, wraps the part in a canvas named `etask.canvas.{task}`, a *stand-in* for that task.
 * This file builds these names, and tells which *kind* (the name of a task definition) a worker
 * must have to run them.
 */

/** The name of all tasks that run the plan of a canvas, see `canvas/`. */
export const CANVAS = "etask.canvas";

const STAND_IN_PREFIX = `${CANVAS}.`;

/**
 * The task name for a canvas that starts a single task. Only workers that know `task` take it, so
 * it goes to the same workers as the task itself would.
 */
export function standInOf(task: string): string {
  return `${STAND_IN_PREFIX}${task}`;
}

/**
 * The task that a worker must know to run tasks of this name; `undefined` for a canvas, which every
 * worker can run.
 */
export function kindOf(name: string): string | undefined {
  if (name === CANVAS) return undefined;
  return name.startsWith(STAND_IN_PREFIX) ? name.slice(STAND_IN_PREFIX.length) : name;
}

/** Whether the tasks with this name run a canvas, or a stand-in. */
export function runsCanvas(name: string): boolean {
  return kindOf(name) !== name;
}

/** Whether a worker that knows these kinds of tasks can run one of this name. */
export function canRun(kinds: readonly string[], name: string): boolean {
  const kind = kindOf(name);
  return kind === undefined || kinds.includes(kind);
}

/** The kinds of tasks that get this stored input: for a canvas, those of all its parts. */
export function kindsIn(name: string, input: unknown): string[] {
  const kind = kindOf(name);
  return kind === undefined ? kindsOfPlan(Object(input).plan) : [kind];
}

/** Walks a `Plan` of `canvas/plan.ts`. */
function kindsOfPlan(plan: unknown): string[] {
  if (plan === undefined) return [];
  const { task, chain, group, each } = Object(plan);
  if (typeof task === "string") return [task];
  return Object.values(chain ?? group ?? [each]).flatMap(kindsOfPlan);
}

/** A task that a canvas starts with its own input, or with an item of that. */
export interface FirstCall {
  readonly name: string;
  readonly input: unknown;
}

/** The calls with which a canvas begins, given its stored input. */
export function firstCallsIn(stored: unknown): Generator<FirstCall, void> {
  const { plan, input } = Object(stored);
  return firstCallsOf(plan, input);
}

function* firstCallsOf(plan: unknown, input: unknown): Generator<FirstCall, void> {
  const { task, chain = [], group = {}, each } = Object(plan);
  if (typeof task === "string") yield { name: task, input };
  for (const part of [...chain.slice(0, 1), ...Object.values(group)]) {
    yield* firstCallsOf(part, input);
  }
  if (each && Array.isArray(input)) for (const item of input) yield* firstCallsOf(each, item);
}
