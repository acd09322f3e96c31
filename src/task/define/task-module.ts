/**
 * Loads modules of users, which may be TypeScript, and finds the tasks among their exports.
 *
 * TypeScript is compiled while it is loaded, without type checks. Node removes types by itself, but
 * enums, decorators and the paths of a tsconfig.json need a compiler.
 */

import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import { appDefinitionOf } from "./app-definition.ts";
import { registerCompiler } from "./compiler.ts";
import { BIND, IS_DECLARATION } from "./internal-members.ts";
import { allowServerOnly, isInNextProject } from "./server-only.ts";
import type { RegisteredTask } from "./task.ts";

const COMPILED_EXTENSIONS = [".ts", ".mts", ".cts", ".tsx", ".jsx"];

function needsCompiler(url: string): boolean {
  return COMPILED_EXTENSIONS.includes(extname(fileURLToPath(url)));
}

/** Loads the module at a `file:` URL. @throws what the module throws. */
export async function importModule(url: string): Promise<Record<string, unknown>> {
  if (needsCompiler(url)) await registerCompiler(fileURLToPath(url));
  // Make the import of `server-only`, which Next.js projects use, harmless. That takes loader
  // hooks, which slow down every import, so plain JavaScript gets them only in such a project.
  if (needsCompiler(url) || isInNextProject(url)) allowServerOnly();
  return exportsOf(await import(/* webpackIgnore: true */ url));
}

/**
 * The exports of a loaded module. TypeScript in a package without `"type": "module"` is compiled to
 * CommonJS, so its exports arrive inside the default export, and are unwrapped here.
 */
function exportsOf(module: Record<string, unknown>): Record<string, unknown> {
  const inner = module.default as Record<string, unknown> | null | undefined;
  return inner?.__esModule === true ? { ...module, ...inner } : module;
}

/** The definition of this name among a module's exports: by itself, in a list, or in an app. */
export function exportedTask(
  exports: Readonly<Record<string, unknown>>,
  name: string,
): RegisteredTask | undefined {
  return Object.values(exports)
    .flatMap((value) => appDefinitionOf(value)?.tasks ?? value)
    .filter(isTask)
    .find((task) => task.name === name && !task[IS_DECLARATION]);
}

/** Checks a task's shape, not its class: the module may have loaded another copy of etask. */
export function isTask(value: unknown): value is RegisteredTask {
  if (value === null || typeof value !== "object") return false;
  const { name, run, [BIND]: bind } = value as Partial<RegisteredTask>;
  return typeof name === "string" && typeof run === "function" && typeof bind === "function";
}
