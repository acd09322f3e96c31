/** The app module that `package.json` names, as in `"etask": { "app": "tasks.ts" }`. */
import { readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { parse } from "jsonc-parser";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import { projectRoot } from "../store/project-store.ts";
import type { StoreChoice } from "./app-module.ts";
import { decodeText } from "./json-text.ts";

const EXAMPLE = '"etask": { "app": "tasks.ts" }';

/**
 * The module in the nearest `package.json` that names one, up to the root of the project.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the field is malformed.
 */
export function findRecordedApp(): Required<Pick<StoreChoice, "app" | "recordedIn">> | undefined {
  for (const folder of projectFolders()) {
    const recordedIn = join(folder, "package.json");
    const app = recordedModuleOf(manifestAt(recordedIn), recordedIn);
    if (app !== undefined) return { app: relative("", resolve(folder, app)), recordedIn };
  }
  return undefined;
}

/** For a command that needs an app module, and has none. */
export function missingAppAdvice({ store }: StoreChoice): string {
  if (store !== undefined) return "With --store, the module in package.json is not loaded.";
  return `To omit the flag, add this to package.json: ${EXAMPLE}`;
}

/** The working directory, and those above it in its project. */
function projectFolders(): string[] {
  let folder: string;
  try {
    folder = process.cwd();
  } catch {
    // It was deleted.
    return [];
  }
  const root = projectRoot(folder) ?? folder;
  const folders = [folder];
  for (; folder !== root; folder = dirname(folder)) folders.push(dirname(folder));
  return folders;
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
  requireKnownKeys(`The field "etask" in ${path}`, etask, ["app"]);
  return etask.app;
}

/** Tolerant, because a mistake elsewhere in the file must not stop a command or hide the field. */
function manifestAt(path: string): unknown {
  try {
    return parse(decodeText(path, readFileSync(path)));
  } catch {
    return undefined;
  }
}
