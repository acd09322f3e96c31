import { EtaskError, InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import { CANVAS } from "../keys/canvas-names.ts";
import { checkTask, type RegisteredTask } from "./task.ts";
import { noteListed } from "./variant.ts";

/** This app has no task with this name. */
export class UnknownTaskError extends EtaskError {
  readonly code = "UNKNOWN_TASK";
}

/** Two different tasks have the same name. */
export class TaskDuplicateError extends EtaskError {
  readonly code = "TASK_DUPLICATE";
}

/** The tasks of an app, by name. */
export class Registry {
  readonly #tasks = new Map<string, RegisteredTask>();
  /** All canvases but the first: they need not be listed, and share a name. */
  readonly #canvases: RegisteredTask[] = [];

  constructor(tasks: readonly RegisteredTask[]) {
    for (const task of tasks) this.#add(task);
  }

  /** The names of all tasks, sorted. */
  get names(): readonly string[] {
    return [...this.#tasks.keys()].sort();
  }

  /** All tasks. */
  get tasks(): readonly RegisteredTask[] {
    return [...this.#tasks.values(), ...this.#canvases];
  }

  /** The task with this name, if the app has it. */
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

  /** Replaces the task of the same name. Returns false if there is none. */
  replace(task: RegisteredTask): boolean {
    if (!this.#tasks.has(task.name)) return false;
    this.#tasks.set(task.name, task);
    noteListed(task);
    return true;
  }

  #add(task: RegisteredTask): void {
    if (typeof task?.run !== "function" || typeof task.bind !== "function") {
      throw new InvalidOptionsError(
        "tasks must contain tasks created with defineTask, or instances of classes that extend " +
          `BaseTask; got ${shown(task)}.`,
      );
    }
    checkTask(task);
    const other = this.#tasks.get(task.name);
    if (other && other !== task && task.name === CANVAS) {
      this.#canvases.push(task);
      return;
    }
    if (other && other !== task) {
      throw new TaskDuplicateError(
        `Two tasks are named ${task.name}; task names must be unique. Rename one of them. A task ` +
          "derived only to change its options does not need to be listed.",
      );
    }
    this.#tasks.set(task.name, task);
    noteListed(task);
  }
}
