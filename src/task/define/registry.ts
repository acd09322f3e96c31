import { EtaskError, InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { CANVAS } from "../../base/values/canvas-names.ts";
import { shown } from "../../base/values/options.ts";
import { hookedType, hookNameOf } from "../keys/hook-names.ts";
import { hookTaskOf } from "./hook-task.ts";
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

/** The tasks that a worker can run. */
export type RunnableTasks = Pick<Registry, "names" | "tasks" | "find">;

/** The tasks of an app, by name. An implementation takes the place of its declaration. */
export class Registry {
  readonly #tasks = new Map<string, RegisteredTask>();
  /** All canvases (`chain`, `group`) but the first. They share one name. */
  readonly #canvases: RegisteredTask[] = [];
  readonly #declarations = new Set<RegisteredTask>();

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

  /** All tasks and the declarations from which they were made: their calls go to this app. */
  get served(): readonly RegisteredTask[] {
    return [...new Set([...this.tasks, ...this.#declarations])];
  }

  /** The tasks that are not only declared, and their hooks. Follows {@link replace}. */
  get runnable(): RunnableTasks {
    const all = this;
    const find = (name: string): RegisteredTask | undefined => {
      const task = this.#tasks.get(name);
      const hooked = task ? undefined : hookedType(name);
      if (hooked !== undefined) return hookTaskOf(find(hooked));
      return task?.isDeclaration ? undefined : task;
    };
    return {
      find,
      names: [...this.names, ...this.names.map(hookNameOf)].filter(find),
      get tasks() {
        return all.tasks.filter(({ isDeclaration }) => !isDeclaration);
      },
    };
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

  /**
   * Replaces the task of the same name, unless only one of the two is a declaration. Returns false
   * if there is none.
   */
  replace(task: RegisteredTask): boolean {
    const before = this.#tasks.get(task.name);
    if (!before) return false;
    if (before.isDeclaration === task.isDeclaration) this.#tasks.set(task.name, task);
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
    for (const each of declarationsOf(task)) {
      this.#declarations.add(each);
      noteListed(each);
    }
    if (other && declarationsOf(other).includes(task)) return;
    if (other && other !== task && !declarationsOf(task).includes(other)) {
      if (other.isDeclaration !== task.isDeclaration) {
        throw new TaskDuplicateError(
          `Task ${task.name} has a declaration, and a definition that was not made from it. ` +
            "Create the definition with the declaration's implement({ run }).",
        );
      }
      throw new TaskDuplicateError(
        `Two tasks are named ${task.name}; task names must be unique. Rename one of them. A task ` +
          "derived only to change its options does not need to be listed.",
      );
    }
    this.#tasks.set(task.name, task);
    noteListed(task);
  }
}

function declarationsOf({ declaration }: RegisteredTask): readonly RegisteredTask[] {
  return declaration ? [declaration, ...declarationsOf(declaration)] : [];
}
