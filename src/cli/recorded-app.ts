/**
 * Finds the *recorded app*: the app module that a project's `package.json` names, as in `"etask": {
 * "app": "tasks.ts" }`. Commands use it when neither `--app` nor `--store` is given. `recordedIn`
 * is the path of that `package.json`, and is set only if the module was found this way.
 */

import { dirname, join, relative, resolve } from "node:path";
import { parse } from "jsonc-parser";
import type { AppOptions } from "../app/app.ts";
import { InvalidOptionsError, isEtaskError } from "../base/errors.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import { findEnvFiles, type RecordedEnv } from "../env/recorded-env.ts";
import { projectFolders } from "../store/project-store.ts";
import { declaredLimits } from "../task/define/limit-options.ts";
import { isTask } from "../task/define/task-module.ts";
import type { StoreChoice } from "./app-module.ts";
import { looseJsonAt } from "./package-json.ts";

const EXAMPLE = '"etask": { "app": "tasks.ts" }';

/**
 * The module in the nearest `package.json` that names one, up to the root of the project.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the field is malformed.
 */
export function findRecordedApp(): Required<Pick<StoreChoice, "app" | "recordedIn">> | undefined {
  // The working directory may have been deleted.
  const folders = unlessThrows(() => projectFolders(process.cwd()) ?? [process.cwd()]);
  for (const folder of folders ?? []) {
    const recordedIn = join(folder, "package.json");
    const app = recordedModuleOf(looseJsonAt(recordedIn), recordedIn);
    if (app !== undefined) return { app: relative("", resolve(folder, app)), recordedIn };
  }
  return undefined;
}

/**
 * Finds the env files that `package.json` names. With an explicit `--app`, the package of that
 * module is searched first; otherwise, or if it names none, that of the working directory.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the field is malformed.
 */
export function envFilesFor({ app, recordedIn }: StoreChoice): RecordedEnv | undefined {
  const isGiven = app !== undefined && recordedIn === undefined;
  return (isGiven ? findEnvFiles(dirname(app), parse) : undefined) ?? findEnvFiles(".", parse);
}

/** The advice for a user whose command needs an app module, and has none. */
export function missingAppAdvice({ store }: StoreChoice): string {
  if (store !== undefined) return "With --store, the module in package.json is not loaded.";
  return `To omit the flag, add this to package.json: ${EXAMPLE}`;
}

/** The recorded module, once a command has loaded it. */
export interface RecordedApp {
  readonly file: string;
  /** The options that the module defines, in its apps or other exports, before any flag applies. */
  readonly definitions: readonly AppOptions[];
}

/** What to do if `error` says that a schedule or limit is missing, although the app declares it. */
export function unstoredAdvice(
  app: RecordedApp,
  error: unknown,
  name: unknown,
): string | undefined {
  if (!isEtaskError(error)) return undefined;
  const adviceFor = (kind: string, declared: readonly { name: string }[]) => {
    if (!declared.some((each) => each.name === name)) return undefined;
    const problem = `${app.file} declares the ${kind} ${name}, but it is not stored`;
    return `${problem}. To store it, run: etask worker`;
  };
  if (error.code === "SCHEDULE_NOT_FOUND") {
    const schedules = app.definitions.flatMap((each) => each.schedules ?? []);
    return adviceFor("schedule", schedules);
  }
  if (error.code === "LIMIT_NOT_FOUND") {
    const tasks = app.definitions.flatMap((each) => each.tasks ?? []).filter(isTask);
    const limits = tasks.flatMap((task) => declaredLimits(task.name, task.limit));
    return adviceFor("limit", limits);
  }
  return undefined;
}

/** The module that the `package.json` at `path` names. @throws InvalidOptionsError */
export function recordedModuleOf(manifest: unknown, path: string): string | undefined {
  const { etask } = Object(manifest);
  if (etask === undefined) return undefined;
  if (typeof etask?.app !== "string" || etask.app === "") {
    throw new InvalidOptionsError(
      `The field "etask" in ${path} must name the app module, as in ${EXAMPLE}; got ${shown(etask)}.`,
    );
  }
  requireKnownKeys(`The field "etask" in ${path}`, etask, ["app", "envFiles"]);
  return etask.app;
}
