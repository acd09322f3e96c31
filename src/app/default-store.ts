/** Which store an app uses. */

import { existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, isAbsolute, join, resolve, sep } from "node:path";
import { messageOf } from "../base/errors.ts";
import { processWide } from "../base/process/process-wide.ts";
import { shellWord } from "../base/text/shell-word.ts";
import {
  projectFolders,
  projectRoot,
  projectStoreUrl,
  USUAL_ENV_FILES,
} from "../store/project-store.ts";
import { parseStoreUrl, StoreUrlError } from "../store/store-url.ts";

/**
 * The store if neither the program nor the environment names one: the nearest `.etask` in the
 * project where this process was started, or else a new one in the project's root.
 */
export const DEFAULT_STORE: string = defaultStore();

function defaultStore(): string {
  try {
    return projectStoreUrl(process.cwd());
  } catch {
    // The working directory was deleted. A program that names its store needs no default.
    return "embedded:./.etask";
  }
}

/**
 * The default store of a command that loads `module`: {@link DEFAULT_STORE}, unless the working
 * directory has neither a project nor a store, as under a supervisor. Then it is the module's.
 */
export function defaultStoreFor(module: string): string {
  const own = directoryOf(DEFAULT_STORE);
  if (existsSync(own) || projectRoot(dirname(own)) !== undefined) return DEFAULT_STORE;
  return storeOfModule(module) ?? DEFAULT_STORE;
}

/**
 * A warning if the store at `url` was found from the working directory, and a process that starts
 * in the project of `module` would use another one.
 */
export function otherStoreWarning(url: string, module: string): string | undefined {
  const location = parseStoreUrl(url);
  if (location.driver !== "embedded") return undefined;
  const isDefault = url === DEFAULT_STORE;
  if (!isDefault && isAbsolute(location.directory)) return undefined;
  const modules = storeOfModule(module);
  if (modules === undefined) return undefined;
  const used = resolve(location.directory);
  const found = directoryOf(modules);
  const other = isDefault ? found : resolve(dirname(found), location.directory);
  // A package.json below this project, as in a build's output, does not make another project.
  const isOtherProject = isDefault && !other.startsWith(dirname(used) + sep);
  if (other === used || !(isOtherProject || existsSync(other))) return undefined;
  return (
    `Using the store ${used} in the working directory, but the project of ${module} uses ` +
    `${other}. To use that one, set ETASK_STORE=${shellWord(`embedded:${other}`)}`
  );
}

/** {@link otherStoreWarning} for the script that Node was started with, unless a package has it. */
export function programStoreWarning(): string | undefined {
  const [, script = ""] = process.argv;
  if (!existsSync(script) || realpathSync(script).includes(`${sep}node_modules${sep}`)) {
    return undefined;
  }
  return otherStoreWarning(storeOfEnvironment(), script);
}

const FALLBACK = processWide("fallback-store", () => ({ hasWarned: false, shared: "" }));

/** Makes `url` the store of all later apps of this process and its children that name none. */
export function shareStore(url: string): void {
  if (url === DEFAULT_STORE) return;
  if (!process.env.ETASK_STORE) FALLBACK.shared = url;
  process.env.ETASK_STORE = url;
}

/**
 * A warning for an app that names no store and so uses `url`, if the environment names none either
 * and looks like a deployment. It is returned once in a process.
 */
export function fallbackWarning(url: string, env: NodeJS.Dict<string>): string | undefined {
  const isProduction = env.NODE_ENV === "production";
  if (!mayWarn(env) || !(isProduction || env.DATABASE_URL)) return undefined;
  FALLBACK.hasWarned = true;
  // The value of DATABASE_URL is not shown, because it may hold a password.
  const isPostgres = /^postgres(ql)?:/.test(env.DATABASE_URL ?? "");
  return (
    `${isProduction ? "NODE_ENV is production" : "DATABASE_URL is set"}, but no store is ` +
    `configured, so tasks are kept in the folder ${directoryOf(url)}. Other machines cannot see ` +
    "them, and a deployment may delete them. Pass store to createApp(), or set " +
    `ETASK_STORE=${isPostgres ? '"$DATABASE_URL"' : "postgres://HOST:PORT/DATABASE"}. ` +
    `To keep the folder, set ETASK_STORE=${shellWord(url)}`
  );
}

/**
 * A warning for `store: undefined` beside an env file that nobody has loaded, which probably has
 * the missing URL. It takes the place of {@link fallbackWarning}.
 */
export function unreadEnvWarning(
  options: { readonly store?: unknown },
  env: NodeJS.Dict<string>,
): string | undefined {
  if (!("store" in options) || options.store !== undefined || !mayWarn(env)) return undefined;
  const unread = unreadEnvFile(env);
  if (unread === undefined) return undefined;
  FALLBACK.hasWarned = true;
  return (
    `createApp() got store: undefined and uses the folder .etask, while ${unread} is not loaded. ` +
    `Add "envFiles": ${JSON.stringify(USUAL_ENV_FILES)} beside "app" in the field "etask" of ` +
    'package.json, and begin the app module with: import "etask/env";'
  );
}

function mayWarn({ ETASK_STORE }: NodeJS.Dict<string>): boolean {
  return !FALLBACK.hasWarned && (!ETASK_STORE || ETASK_STORE === FALLBACK.shared);
}

/** Includes a quoted value, whose lines may look like variables, as the end of a key does. */
const ASSIGNMENT = /^[ \t]*(?:export +)?(\w+) *= *(?:"[^"]*"|'[^']*'|`[^`]*`)?/gm;

/** A file counts as unread if one of its variables is not set. */
function unreadEnvFile(env: NodeJS.Dict<string>): string | undefined {
  try {
    const paths = (projectFolders(".") ?? [resolve()])
      .flatMap((folder) => USUAL_ENV_FILES.map((name) => join(folder, name)))
      .filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());
    return paths.find((path) => {
      const lines = readFileSync(path, "utf8").matchAll(ASSIGNMENT);
      return [...lines].some(([, name = ""]) => env[name] === undefined);
    });
  } catch {
    // A hint must not keep an app from opening.
    return undefined;
  }
}

/** `undefined` if the module is missing, or has neither a project nor a store around it. */
function storeOfModule(module: string): string | undefined {
  if (!existsSync(module)) return undefined;
  // An installed package belongs to the project that installed it.
  const [folder = ""] = `${dirname(realpathSync(module))}${sep}`.split(`${sep}node_modules${sep}`);
  const url = projectStoreUrl(folder);
  return projectRoot(folder) !== undefined || existsSync(directoryOf(url)) ? url : undefined;
}

/** The directory in the URL of an embedded store. */
export function directoryOf(embeddedUrl: string): string {
  return embeddedUrl.slice("embedded:".length);
}

/** @throws StoreUrlError (`STORE_URL`) naming the variable. */
export function storeOfEnvironment(): string {
  const url = process.env.ETASK_STORE || DEFAULT_STORE;
  try {
    parseStoreUrl(url);
    return url;
  } catch (error) {
    const reason = messageOf(error);
    throw new StoreUrlError(`In the environment variable ETASK_STORE: ${reason}`, { cause: error });
  }
}
