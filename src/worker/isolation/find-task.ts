/**
 * Finds the definition of an isolated task inside a *runner*, the thread or process that runs its
 * handler. A function cannot be sent there, so the worker sends the task's name and the modules
 * that may export it. The runner imports them in order until it finds the task.
 *
 * Such a module often calls `createApp` when it is loaded. If the task belongs to that app, its
 * options are overridden here, so that it uses the worker's store and declares no schedules.
 */

import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { firstFew } from "../../base/text/first-few.ts";
import { APP_OVERRIDE, signatureOf } from "../../task/define/app-definition.ts";
import { loadFailureText } from "../../task/define/compiler.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { exportedTask, importModule, isTask } from "../../task/define/task-module.ts";
import { refuseEnqueue, TaskNotLoadableError } from "./isolation-errors.ts";
import { shownModule } from "./origin-modules.ts";
import type { TaskLocation } from "./protocol.ts";

/** The app's options if the worker's store is in memory, where a runner cannot reach it. */
const NO_STORE = { store: "memory:", middleware: [{ enqueue: refuseEnqueue }] };

/**
 * Loads the modules that may define a task, one after the other, until one exports it.
 *
 * @throws TaskNotLoadableError (`TASK_NOT_LOADABLE`) with the reason for each module.
 */
export async function findTask(location: TaskLocation): Promise<RegisteredTask> {
  const { name, store, inTest, addedTo } = location;
  // A command-line flag may have given the worker another store than the module names.
  APP_OVERRIDE.change = (options) => {
    // Only the app that has the task is the worker's. In a test, every app is overridden.
    const isListed = options.tasks?.some((task) => task.name === name);
    const isAdded = addedTo !== undefined && addedTo === signatureOf(options);
    if (!inTest && !isListed && !isAdded) return options;
    if (store === undefined) return { ...options, schedules: [], ...NO_STORE };
    // If the module configures the same store, keep that: it has credentials, which the URL lacks.
    const isSameStore = typeof options.store === "object" && options.store.url === store;
    return { ...options, schedules: [], ...(!isSameStore && { store }) };
  };
  try {
    return await loadTask(location);
  } finally {
    if (!inTest) APP_OVERRIDE.change = undefined;
  }
}

async function loadTask({ name, modules }: TaskLocation): Promise<RegisteredTask> {
  const reasons: string[] = [];
  let cause: unknown;
  for (const module of modules) {
    try {
      if (!existsSync(fileURLToPath(module))) {
        reasons.push(`module ${shownModule(module)} was not found`);
        continue;
      }
      const exports = await importModule(module);
      const task = exportedTask(exports, name);
      if (task) return task;
      reasons.push(
        `module ${shownModule(module)} does not export it (it exports ${tasksIn(exports)})`,
      );
    } catch (error) {
      cause ??= error;
      reasons.push(`module ${shownModule(module)} threw while loading: ${loadFailureText(error)}`);
    }
  }
  if (reasons.length === 0) reasons.push("the module that defines it is unknown");
  throw notLoadable(name, reasons.join("; "), cause);
}

/** The error for a task that cannot run isolated, with the reason and a remedy. */
function notLoadable(name: string, reason: string, cause?: unknown): TaskNotLoadableError {
  return new TaskNotLoadableError(
    `Task ${name} cannot be loaded in an isolated runner: ${reason}. Export the task from the module ` +
      "that defines it, or name the module that exports it with " +
      'isolate: { kind: "process", module: import.meta.url }.',
    cause === undefined ? undefined : { cause },
  );
}

function tasksIn(exports: Readonly<Record<string, unknown>>): string {
  const tasks = Object.values(exports).flat().filter(isTask);
  if (tasks.length === 0) return "no tasks";
  return `the tasks ${firstFew(tasks.map(({ name }) => name))}`;
}
