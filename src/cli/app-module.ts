/**
 * Loads app modules.
 *
 * An app module is an ES module that exports tasks and schedules, each by itself (by name or as the
 * default) or in lists. Its exports `telemetry` and `middleware` are passed to `createApp` if they
 * have the right shape. All other exports are ignored.
 */

import { isUtf8 } from "node:buffer";
import { readFile, stat } from "node:fs/promises";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { AppOptions, Telemetry } from "../app/app.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { firstFew } from "../base/first-few.ts";
import { shown } from "../base/options.ts";
import type { DeclaredSchedule, Middleware } from "../index.ts";
import { importModule, isTask } from "../task/define/task-module.ts";

/** A task as `createApp` accepts it. */
export type AppTask = NonNullable<AppOptions["tasks"]>[number];

/** The exports of an app module that etask uses, without duplicates. */
export interface AppModule extends Pick<AppOptions, "telemetry" | "middleware"> {
  readonly tasks: readonly AppTask[];
  readonly schedules: readonly DeclaredSchedule[];
}

/** The module exists but throws while it is loaded, so another argument would not help. */
export class ModuleFailedError extends InvalidOptionsError {}

/**
 * The tasks that a module exports; see {@link loadApp}.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export async function loadTasks(file: string): Promise<readonly AppTask[]> {
  return (await loadApp(file)).tasks;
}

/**
 * Loads the tasks, schedules, telemetry and middleware that a module exports.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the module does not exist, cannot be loaded,
 *   or exports no task.
 */
export async function loadApp(file: string): Promise<AppModule> {
  const path = resolve(file);
  await requireFile(path);
  const exported = await loadModule(path);
  const tasks = new Set(Object.entries(exported).flatMap(([name, value]) => tasksIn(name, value)));
  const schedules = new Set(Object.values(exported).flat().filter(isSchedule));
  if (tasks.size > 0) {
    return { tasks: [...tasks], schedules: [...schedules], ...surroundingsIn(exported) };
  }
  const names = Object.keys(exported);
  throw new InvalidOptionsError(
    `The app module ${path} exports no task. Export the result of defineTask(...) or an instance ` +
      `of a BaseTask subclass, individually or in an array. It exports ${names.length === 0 ? "nothing" : firstFew(names)}.`,
  );
}

/**
 * Checks that the module is a file in UTF-8. Node runs some other encodings, and its errors for the
 * rest do not name the cause.
 */
async function requireFile(path: string): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (!found) {
    throw new InvalidOptionsError(
      `The app module ${path} does not exist. Check the path in --app.`,
    );
  }
  if (!found.isFile()) {
    throw new InvalidOptionsError(`The app module ${path} is not a file.`);
  }
  if (!isUtf8(await readFile(path))) {
    throw new InvalidOptionsError(`The app module ${path} is not UTF-8. Save it as UTF-8.`);
  }
}

async function loadModule(path: string): Promise<Record<string, unknown>> {
  try {
    return await importModule(pathToFileURL(path).href);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new ModuleFailedError(`The app module ${path} could not be loaded: ${why}`, {
      cause: error,
    });
  }
}

function tasksIn(name: string, value: unknown): readonly AppTask[] {
  if (isTask(value)) return [value];
  if (!Array.isArray(value)) return [];
  if (value.length > 0 && value.every(isTask)) return value;
  const stranger = value.find((each) => !isTask(each));
  // A list without any task is an unrelated export.
  if (value.some(isTask) || name === "tasks") {
    throw new InvalidOptionsError(
      `The app module's array ${name} must contain only tasks; it contains ${shown(stranger)}.`,
    );
  }
  return [];
}

/** Ignores unrelated exports with these names, such as a web framework's middleware. */
function surroundingsIn({
  telemetry,
  middleware,
}: Record<string, unknown>): Pick<AppOptions, "telemetry" | "middleware"> {
  const list = [middleware].flat();
  return {
    ...(isMiddleware(telemetry) ? { telemetry } : undefined),
    ...(list.some(isMiddleware) ? { middleware: list as Middleware[] } : undefined),
  };
}

function isMiddleware(value: unknown): value is Telemetry {
  if (value === null || typeof value !== "object" || isTask(value)) return false;
  const { enqueue, run, observe } = value as Telemetry;
  return [enqueue, run, observe].some((each) => typeof each === "function");
}

/** Whether a value comes from `defineSchedule`, judged by its shape, as for tasks. */
function isSchedule(value: unknown): value is DeclaredSchedule {
  if (value === null || typeof value !== "object") return false;
  const { name, version, options } = value as Partial<DeclaredSchedule>;
  if (typeof name !== "string" || typeof version !== "number" || !options) return false;
  return ["every", "cron", "at"].some((kind) => Object.hasOwn(options, kind));
}
