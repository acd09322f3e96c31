/** Filters that select some of a store's tasks, and what they mean. */
import { TASK_STATES, type TaskState } from "../../src/task/records/state.ts";
import type { Chance } from "../engine/chance.ts";
import type { TaskFacts } from "./task-facts.ts";

/** The fields of a filter that the index serves. */
export interface Filter {
  readonly state?: readonly TaskState[];
  readonly queue?: readonly string[];
  readonly name?: readonly string[];
  readonly since?: Date;
  readonly roots?: true;
  readonly prefix?: string;
}

/** A filter that is built around one of the tasks, which must not be empty. */
export function randomFilter(chance: Chance, tasks: readonly TaskFacts[]): Filter {
  // Each state gets its turn, however few tasks have it.
  const task = chance.pick(chance.pick([...Map.groupBy(tasks, ({ state }) => state).values()]));
  const other = chance.pick(tasks);
  const oneOrTwo = <T>(one: T, two: T) => (chance.happens(0.7) ? [one] : [one, two]);
  const prefix = task.id.slice(0, 1 + chance.below(task.id.length));
  return {
    ...(chance.happens(0.5) && { state: oneOrTwo(task.state, chance.pick(TASK_STATES)) }),
    ...(chance.happens(0.35) && { queue: oneOrTwo(task.queue, other.queue) }),
    ...(chance.happens(0.4) && { name: oneOrTwo(task.name, other.name) }),
    ...(chance.happens(0.35) && { since: new Date(task.changedMs + chance.pick([0, 0, 1, -500])) }),
    ...(chance.happens(0.25) && { roots: true }),
    ...(chance.happens(0.15) && { prefix }),
  };
}

/** Whether a filter selects a task. */
export function selects({ state, queue, name, since, roots, prefix }: Filter, task: TaskFacts) {
  return (
    (state?.includes(task.state) ?? true) &&
    (queue?.includes(task.queue) ?? true) &&
    (name?.includes(task.name) ?? true) &&
    task.changedMs >= (since?.getTime() ?? 0) &&
    !(roots && task.isChild) &&
    task.id.startsWith(prefix ?? "")
  );
}
