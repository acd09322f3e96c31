/**
 * The tasks that an app lists in `createApp({ tasks })` or `addTasks`, by name. The app looks up
 * definitions here, and its workers get the ones that they can run.
 *
 * Names must be unique, with two exceptions. A declaration (a task without a handler, from
 * `declareTask`) may be listed together with its implementation, which then takes precedence. And
 * all canvases (tasks composed with `chain` or `group`) share one name.
 */

import { EtaskError, InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { CANVAS } from "../../base/values/canvas-names.ts";
import { shown } from "../../base/values/options.ts";
import { hookNameOf, taskNameOfHook } from "../keys/hook-names.ts";
import { bindTask } from "./bindings.ts";
import { adviceForClass } from "./class-members.ts";
import type { Enqueuer } from "./enqueuer.ts";
import { hookTaskOf } from "./hook-task.ts";
import { BIND, DECLARATION, IS_DECLARATION } from "./internal-members.ts";
import { type RegisteredTask, requireValidTask } from "./task.ts";
import { markKnownToWorkers } from "./variant.ts";

/** This app has no task with this name. */
export class UnknownTaskError extends EtaskError {
  readonly code = "UNKNOWN_TASK";
}

/** Two different tasks have the same name. */
export class TaskDuplicateError extends EtaskError {
  readonly code = "TASK_DUPLICATE";
}

/** The tasks that a worker can run. */
export type RunnableTasks = Pick<Registry, "names" | "tasks" | "find">;

/** The tasks of an app, by name. An implementation takes the place of its declaration. */
export class Registry {
  readonly #tasks = new Map<string, RegisteredTask>();
  /** The second and later canvases. `#tasks` can hold only the first, since they share a name. */
  readonly #canvases: RegisteredTask[] = [];
  /** The declarations from which the listed tasks were made. */
  readonly #declarations = new Set<RegisteredTask>();

  constructor(tasks: readonly RegisteredTask[]) {
    this.add(tasks);
  }

  /** Adds tasks. To add all of them or none, try them first with {@link copyWith}. */
  add(tasks: readonly RegisteredTask[]): void {
    for (const task of tasks) this.#add(task);
    for (const task of [...this.#tasks.values(), ...this.#declarations]) markKnownToWorkers(task);
  }

  /** A copy that also has `tasks`. It throws what {@link add} would, and changes nothing. */
  copyWith(tasks: readonly RegisteredTask[]): Registry {
    const copy = new Registry([]);
    for (const [name, task] of this.#tasks) copy.#tasks.set(name, task);
    for (const declaration of this.#declarations) copy.#declarations.add(declaration);
    copy.#canvases.push(...this.#canvases);
    for (const task of tasks) copy.#add(task);
    return copy;
  }

  get names(): readonly string[] {
    return [...this.#tasks.keys()].sort();
  }

  get tasks(): readonly RegisteredTask[] {
    return [...this.#tasks.values(), ...this.#canvases];
  }

  /** Every task object whose `delay()` goes to this app: the tasks and their declarations. */
  get served(): readonly RegisteredTask[] {
    return [...new Set([...this.tasks, ...this.#declarations])];
  }

  /**
   * The tasks that a worker can run: those with a handler. `names` and `find` also cover the tasks
   * that run their `onFailed` hooks. `find` and `tasks` reflect later calls of {@link replace}, but
   * not of {@link add}.
   */
  get runnable(): RunnableTasks {
    const registry = this;
    const implemented = new Set(this.names.filter((name) => !this.get(name)[IS_DECLARATION]));
    const canvases = [...this.#canvases];
    const find = (name: string): RegisteredTask | undefined => {
      if (implemented.has(name)) return registry.find(name);
      const failingTask = taskNameOfHook(name);
      return failingTask === undefined ? undefined : hookTaskOf(find(failingTask));
    };
    return {
      find,
      names: [...this.names, ...this.names.map(hookNameOf)].filter(find),
      get tasks() {
        const named = [...registry.#tasks.values()].filter(({ name }) => implemented.has(name));
        return [...named, ...canvases];
      },
    };
  }

  find(name: string): RegisteredTask | undefined {
    return this.#tasks.get(name);
  }

  /** @throws UnknownTaskError (`UNKNOWN_TASK`) naming the tasks that are known. */
  get(name: string): RegisteredTask {
    const task = this.#tasks.get(name);
    if (task) return task;
    const known = firstFew(this.names);
    throw new UnknownTaskError(`Unknown task type ${shown(name)}; known task types: ${known}.`);
  }

  /**
   * For hot reloads: replaces the listed task of the same name. A declaration and an implementation
   * do not replace each other. Returns whether the app has a task of that name.
   */
  replace(task: RegisteredTask): boolean {
    const before = this.#tasks.get(task.name);
    if (!before) return false;
    if (before[IS_DECLARATION] === task[IS_DECLARATION]) this.#tasks.set(task.name, task);
    markKnownToWorkers(task);
    return true;
  }

  #add(task: RegisteredTask): void {
    if (typeof task !== "object" || typeof task?.run !== "function" || !task[BIND]) {
      throw new InvalidOptionsError(
        "tasks must contain tasks created with defineTask, or instances of classes that extend " +
          `BaseTask; got ${shown(task)}.${adviceForClass(task)}`,
      );
    }
    requireValidTask(task);
    const listed = this.#tasks.get(task.name);
    const namesake = listed === task ? undefined : listed;
    if (namesake && task.name === CANVAS) {
      this.#canvases.push(task);
      return;
    }
    for (const declaration of declarationsOf(task)) this.#declarations.add(declaration);
    const isAlreadyImplemented = namesake && declarationsOf(namesake).includes(task);
    if (isAlreadyImplemented) return;
    const isDuplicate = namesake && !declarationsOf(task).includes(namesake);
    if (isDuplicate) throw duplicateError(task, namesake);
    this.#tasks.set(task.name, task);
  }
}

/** Connects a task, of any copy of etask, to an app. Returns a function that disconnects it. */
export function bindListed(task: RegisteredTask, app: Enqueuer): () => void {
  return (task[BIND] ?? bindTask)(task, app);
}

function duplicateError(task: RegisteredTask, namesake: RegisteredTask): TaskDuplicateError {
  return new TaskDuplicateError(
    namesake[IS_DECLARATION] !== task[IS_DECLARATION]
      ? `Task ${task.name} has a declaration, and a definition that was not made from it. ` +
          "Create the definition with the declaration's implement({ run })."
      : `Two tasks are named ${task.name}; task names must be unique. Rename one of them. A task ` +
          "derived only to change its options does not need to be listed.",
  );
}

/** The declarations from which a task was made, the nearest first. */
function declarationsOf(task: RegisteredTask): readonly RegisteredTask[] {
  const declaration = task[DECLARATION];
  return declaration ? [declaration, ...declarationsOf(declaration)] : [];
}
