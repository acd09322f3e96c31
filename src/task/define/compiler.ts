/** Registers tsx, which compiles users' TypeScript and JSX while it is loaded. */
import { accessSync, constants, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type * as Cjs from "tsx/cjs/api";
import type * as Esm from "tsx/esm/api";
import { messageOf } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { type ModuleTsconfig, namedTsconfig, tsconfigFor } from "./module-tsconfig.ts";

const COMPILERS = ["tsx/esm/api", "tsx/cjs/api"];

let registering: Promise<void> | undefined;
let chosen: ModuleTsconfig | undefined;
const WARNED = new Set<string>();

/**
 * Registers the compiler for the whole process, not for one module as `tsImport` would. So the
 * module gets the same copy of etask, and modules that handlers load later are compiled, too. The
 * first module decides the tsconfig, unless `TSX_TSCONFIG_PATH` names one.
 */
export function registerCompiler(module: string): Promise<void> {
  registering ??= registerFor(module);
  return registering;
}

/**
 * Why a module could not be loaded. A merge can cause any error, so merged tsconfig files are
 * always named; a single one only if an import was not found.
 */
export function loadFailureText(error: unknown): string {
  const message = messageOf(error);
  if (chosen?.hint) return `${message} (${chosen.hint})`;
  if (!chosen?.path || !String(Object(error).code).endsWith("MODULE_NOT_FOUND")) return message;
  return (
    `${message} (Path aliases come from ${chosen.path}. ` +
    "To use another tsconfig, set TSX_TSCONFIG_PATH to its path.)"
  );
}

/** Warns once in a process, although each of its runners finds the same conflict. */
export function warnOfTsconfigConflict({ message }: { message: string }): void {
  if (WARNED.has(message)) return;
  WARNED.add(message);
  publish("etask:tsconfig:conflict", { message });
}

async function registerFor(module: string): Promise<void> {
  // The compiler would fail otherwise, also in threads and processes started from here.
  if (!isWritable(tmpdir())) process.env.TSX_DISABLE_CACHE = "1";
  // No literal in `import()`, so that bundlers do not include the compiler.
  const load = (name: string) => import(/* webpackIgnore: true */ name);
  const [esm, cjs] = (await Promise.all(COMPILERS.map(load))) as [typeof Esm, typeof Cjs];
  const named = process.env.TSX_TSCONFIG_PATH;
  const register = (tsconfig?: string) => {
    // tsx's CommonJS hook reads only this variable. Child processes must not inherit it.
    if (tsconfig) process.env.TSX_TSCONFIG_PATH = tsconfig;
    try {
      esm.register(tsconfig ? { tsconfig } : {});
      cjs.register();
    } finally {
      if (named) process.env.TSX_TSCONFIG_PATH = named;
      else delete process.env.TSX_TSCONFIG_PATH;
    }
  };
  const reader = await load("get-tsconfig");
  chosen = named ? namedTsconfig(named, reader) : tsconfigFor(realpathSync(module), reader);
  if (chosen.warning) warnOfTsconfigConflict({ message: chosen.warning });
  withFileOf(chosen, register);
}

/** tsx takes a tsconfig only as a file, which it reads at once. */
function withFileOf({ path, extended }: ModuleTsconfig, use: (file?: string) => void): void {
  // A container with a read-only file system still has /dev/shm.
  const parent = extended && [tmpdir(), "/dev/shm"].find(isWritable);
  if (!parent) {
    use(path);
    return;
  }
  const folder = mkdtempSync(join(parent, "etask-tsconfig-"));
  try {
    const file = join(folder, "tsconfig.json");
    writeFileSync(file, JSON.stringify(extended));
    use(file);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function isWritable(folder: string): boolean {
  try {
    accessSync(folder, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
