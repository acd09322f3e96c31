/**
 * Loads modules of users, which may be TypeScript, and finds the tasks among their exports.
 *
 * TypeScript is compiled while it is loaded, without type checks, so that the same file works on
 * every Node that etask supports. Node removes types by itself from 22.18 on, but enums, decorators
 * and the paths of a tsconfig.json still need a compiler.
 */
import { access, constants } from "node:fs/promises";
import { tmpdir } from "node:os";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import type * as Cjs from "tsx/cjs/api";
import type * as Esm from "tsx/esm/api";
import { appDefinitionOf } from "./app-definition.ts";
import { allowServerOnly, isInNextProject } from "./server-only.ts";
import type { RegisteredTask } from "./task.ts";

const TYPESCRIPT = [".ts", ".mts", ".cts", ".tsx"];

/** Whether a module has to be compiled before Node can run it. */
function isTypeScript(url: string): boolean {
  return TYPESCRIPT.includes(extname(fileURLToPath(url)));
}

/** Loads the module at a `file:` URL. @throws what the module throws. */
export async function importModule(url: string): Promise<Record<string, unknown>> {
  if (isTypeScript(url)) await compileTypeScript();
  // Hooks slow down the loading of every module, so plain JavaScript gets them only where needed.
  if (isTypeScript(url) || isInNextProject(url)) allowServerOnly();
  return exportsOf(await import(/* webpackIgnore: true */ url));
}

/** Not literals in `import()`, so that bundlers do not include the compiler. */
const COMPILERS = ["tsx/esm/api", "tsx/cjs/api"];

let compiling: Promise<void> | undefined;

/**
 * Registers the compiler for the whole process, not for one module as `tsImport` would. So the
 * module gets the same copy of etask, and modules that handlers load later are compiled, too.
 */
function compileTypeScript(): Promise<void> {
  compiling ??= (async () => {
    await doWithoutCache();
    const load = (name: string) => import(/* webpackIgnore: true */ name);
    const compilers: (typeof Esm | typeof Cjs)[] = await Promise.all(COMPILERS.map(load));
    for (const { register } of compilers) register();
  })();
  return compiling;
}

/**
 * Turns off the compiler's cache if the folder for temporary files is not writable, as in some
 * containers. The compiler would fail otherwise.
 */
async function doWithoutCache(): Promise<void> {
  try {
    await access(tmpdir(), constants.W_OK);
  } catch {
    // The compiler reads this, also in threads and processes started from here.
    process.env.TSX_DISABLE_CACHE = "1";
  }
}

/** TypeScript in a package that does not say `"type": "module"` arrives as the default export. */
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
    .find((task) => task.name === name && !task.isDeclaration);
}

/**
 * Whether a value is a task. Checks its shape, because the module may have loaded another copy of
 * etask.
 */
export function isTask(value: unknown): value is RegisteredTask {
  if (value === null || typeof value !== "object") return false;
  const { name, run, bind } = value as Partial<RegisteredTask>;
  return typeof name === "string" && typeof run === "function" && typeof bind === "function";
}
