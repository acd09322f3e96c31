/** Which store an app or agent uses. */

import { existsSync, realpathSync } from "node:fs";
import { dirname, isAbsolute, resolve, sep } from "node:path";
import { messageOf } from "../base/errors.ts";
import { expandHome } from "../base/process/home-path.ts";
import { processWide } from "../base/process/process-wide.ts";
import { shellWord } from "../base/text/shell-word.ts";
import { projectRoot, projectStoreUrl } from "../store/project-store.ts";
import { parseStoreUrl, redactStoreUrl, StoreUrlError } from "../store/store-url.ts";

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

/** What a process knows about the store that it uses if it names none. */
export interface Fallback {
  hasWarned: boolean;
  /** The `ETASK_STORE` that {@link shareStore} has set. */
  shared?: string;
  /** Whether the env files of a package have been loaded. */
  hasRecord?: boolean;
  /** Waits for an app, because "etask/env" has no logger. */
  modeWarning?: string | undefined;
}

/** The {@link Fallback} of this process. */
export const FALLBACK: Fallback = processWide("fallback-store", () => ({ hasWarned: false }));

/** Makes `url` the store of all later apps of this process and its children that name none. */
export function shareStore(url: string): void {
  if (url === DEFAULT_STORE) return;
  if (!process.env.ETASK_STORE) FALLBACK.shared = url;
  process.env.ETASK_STORE = url;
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

/** Whether two URLs differ at most in their credentials, or in how they spell a directory. */
export function isSameStore(first: string, second: string): boolean {
  const locationOf = (url: string) =>
    url.startsWith("embedded:") ? resolve(expandHome(directoryOf(url))) : redactStoreUrl(url);
  return locationOf(first) === locationOf(second);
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
