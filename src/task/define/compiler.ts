/**
 * Registers tsx, which compiles users' TypeScript and JSX while it is loaded. This happens once per
 * process, before etask loads the first such module. `module-tsconfig.ts` chooses the tsconfig.
 */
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
/** The tsconfig with which tsx was registered. */
let chosenTsconfig: ModuleTsconfig | undefined;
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
 * The message for a module that failed to load, with a note on the tsconfig where that may be the
 * cause. Merging two tsconfig files can cause any error, so merged files are always named. A single
 * file is named only if an import was not found.
 */
export function loadFailureText(error: unknown): string {
  const message = messageOf(error);
  if (chosenTsconfig?.hint) return `${message} (${chosenTsconfig.hint})`;
  if (!chosenTsconfig?.path || !String(Object(error).code).endsWith("MODULE_NOT_FOUND"))
    return message;
  return (
    `${message} (Path aliases come from ${chosenTsconfig.path}. ` +
    "To use another tsconfig, set TSX_TSCONFIG_PATH to its path.)"
  );
}

/** Publishes each warning once per process, although each runner of isolated handlers finds it. */
export function warnOfTsconfigConflict({ message }: { message: string }): void {
  if (WARNED.has(message)) return;
  WARNED.add(message);
  publish("etask:tsconfig:conflict", { message });
}

async function registerFor(module: string): Promise<void> {
  // tsx caches in the temporary folder, and fails if that is read-only. The variable also reaches
  // the threads and processes that are started from here.
  if (!isWritable(tmpdir())) process.env.TSX_DISABLE_CACHE = "1";
  // No literal in `import()`, so that bundlers do not include the compiler.
  const load = (name: string) => import(/* webpackIgnore: true */ name);
  const [esm, cjs] = (await Promise.all(COMPILERS.map(load))) as [typeof Esm, typeof Cjs];
  const configuredPath = process.env.TSX_TSCONFIG_PATH;
  const register = (tsconfig?: string) => {
    // tsx's CommonJS hook reads only this variable. Child processes must not inherit it.
    if (tsconfig) process.env.TSX_TSCONFIG_PATH = tsconfig;
    try {
      esm.register(tsconfig ? { tsconfig } : {});
      cjs.register();
    } finally {
      if (configuredPath) process.env.TSX_TSCONFIG_PATH = configuredPath;
      else delete process.env.TSX_TSCONFIG_PATH;
    }
  };
  const reader = await load("get-tsconfig");
  chosenTsconfig = configuredPath
    ? namedTsconfig(configuredPath, reader)
    : tsconfigFor(realpathSync(module), reader);
  if (chosenTsconfig.warning) warnOfTsconfigConflict({ message: chosenTsconfig.warning });
  withFileOf(chosenTsconfig, register);
}

/**
 * Calls `use` with the path of the tsconfig. A config that was built in memory (`extended`) goes
 * into a temporary file first. tsx reads the file at once, so it is deleted right afterwards.
 */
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
