/**
 * Warns a process that probably uses the wrong store. If neither its options nor `ETASK_STORE` name
 * a store, a process falls back to the local folder `.etask`, and its tasks never reach workers
 * that use another store.
 *
 * A process gets only the first of these warnings that applies:
 *
 * 1. Next and Vite would take another store from a mode's file, such as `.env.production`.
 * 2. An env file that probably has the URL was not loaded.
 * 3. The app that a `package.json` records (`recorded-env.ts`) uses a different store.
 * 4. The environment looks like production.
 *
 * A "record" is the list of env files in a `package.json`. A function named `…Text` only words a
 * warning. One named `…Warning` also notes that the process has had its warning. No warning shows
 * the value of a variable, and none throws.
 */
import { join, resolve } from "node:path";
import { shellWord } from "../base/text/shell-word.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import {
  projectFolders,
  projectRoot,
  projectStoreUrl,
  USUAL_ENV_FILES,
} from "../store/project-store.ts";
import { parseStoreUrl } from "../store/store-url.ts";
import { DEFAULT_STORE, directoryOf, isSameStore, STORE_NOTES } from "./default-store.ts";
import {
  findEnvFiles,
  loadRecordedEnv,
  peekEnvFiles,
  type RecordedEnv,
  recordIn,
} from "./recorded-env.ts";
import { workspaceFolders } from "./workspace.ts";

const UNDEFINED_STORE = "The option store is undefined, so tasks are kept in the folder .etask";

/**
 * Loads the recorded files as those of this process, whose store they decide from now on.
 * `modeWarning` is the first warning of the list above.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) like {@link loadRecordedEnv}.
 */
export function loadProcessEnv(
  recorded: RecordedEnv | undefined,
  env: NodeJS.Dict<string>,
  givenStore?: string,
): { readonly warnings: readonly string[]; readonly modeWarning?: string | undefined } {
  if (!recorded) return { warnings: [] };
  const before = { ...env };
  const warnings = loadRecordedEnv(recorded, env, givenStore);
  STORE_NOTES.hasRecord = true;
  // The environment wins over every file, in frameworks too.
  if (before.ETASK_STORE !== undefined) return { warnings };
  return { warnings, modeWarning: unlessThrows(() => modeFileText(recorded, before, env)) };
}

/** Returns `warning` if it is this process's first warning about its store, and notes that. */
export function claimWarning(warning: string | undefined): string | undefined {
  if (warning === undefined || STORE_NOTES.hasWarned) return undefined;
  STORE_NOTES.hasWarned = true;
  return warning;
}

/** The warning for an app or agent with these options, which opens the store `used`. */
export function storeWarning(
  options: { readonly store?: unknown },
  used: unknown,
  env: NodeJS.Dict<string>,
): string | undefined {
  const { modeWarning } = STORE_NOTES;
  const isFromEnvironment = used === (env.ETASK_STORE || DEFAULT_STORE);
  if (isFromEnvironment && modeWarning !== undefined) return claimWarning(modeWarning);
  if (options.store || used !== DEFAULT_STORE) return undefined;
  return unreadEnvWarning(options, env) ?? fallbackWarning(used, env);
}

/** Warning 3 or 4 of the list above, for an app that has fallen back to the store at `url`. */
export function fallbackWarning(url: string, env: NodeJS.Dict<string>): string | undefined {
  if (!mayWarn(env)) return undefined;
  return otherAppWarning(url, env) ?? claimWarning(deploymentText(url, env));
}

/** Like {@link fallbackWarning}, but only warning 3. */
export function otherAppWarning(url: string, env: NodeJS.Dict<string>): string | undefined {
  return mayWarn(env) ? claimWarning(unlessThrows(() => otherAppText(url, env))) : undefined;
}

/**
 * Warning 2: the option `store` is explicitly `undefined`, and an env file that probably has the
 * missing URL was not loaded. It takes the place of {@link fallbackWarning}.
 */
export function unreadEnvWarning(
  options: { readonly store?: unknown },
  env: NodeJS.Dict<string>,
): string | undefined {
  if (!("store" in options) || options.store !== undefined || !mayWarn(env)) return undefined;
  return claimWarning(unlessThrows(() => unreadRecordText(env) ?? unreadFileText(env)));
}

/** True if no warning was given yet, and `ETASK_STORE` is unset or was set by etask itself. */
function mayWarn({ ETASK_STORE }: NodeJS.Dict<string>): boolean {
  return !STORE_NOTES.hasWarned && (!ETASK_STORE || ETASK_STORE === STORE_NOTES.shared);
}

/**
 * Warns if a mode's file, such as `.env.development`, sets a different store and is not in the
 * record. Next and Vite prefer that file to `.env`. `before` is the environment before loading.
 */
function modeFileText(
  { folder, paths }: RecordedEnv,
  before: NodeJS.Dict<string>,
  { NODE_ENV, ETASK_STORE }: NodeJS.Dict<string>,
): string | undefined {
  const mode = NODE_ENV || "development";
  const modeFiles = [`.env.${mode}.local`, `.env.${mode}`].map((name) => join(folder, name));
  const variablesIn = (file: string) => peekEnvFiles({ folder, paths: [file] }, {});
  const path = modeFiles.find((file) => variablesIn(file).has("ETASK_STORE"));
  if (path === undefined || paths.includes(path)) return undefined;
  const all = { folder, paths: [...modeFiles, ...paths] };
  const wasSet = (name: string) => before[name] !== undefined;
  const intended = peekEnvFiles(all, before, wasSet).get("ETASK_STORE");
  const fallback = projectStoreUrl(folder);
  if (isSameStore(intended || fallback, ETASK_STORE || fallback)) return undefined;
  return (
    `${path} sets another ETASK_STORE than this process uses. Next and Vite load that file, but ` +
    `${join(folder, "package.json")} does not record it. To use its store, set ETASK_STORE in ` +
    "the environment of this process."
  );
}

function unreadRecordText(env: NodeJS.Dict<string>): string | undefined {
  const isUnreadStore = ([name, value]: [string, string]) =>
    env[name] === undefined && unlessThrows(() => parseStoreUrl(value)) !== undefined;
  for (const record of unloadedRecords()) {
    const [name] = [...peekEnvFiles(record, env)].find(isUnreadStore) ?? [];
    if (name === undefined) continue;
    return (
      `${UNDEFINED_STORE}, while the env files of ${record.folder} are not loaded. ` +
      `To use the store in their ${name}, ${adviceFor(record, name)}.`
    );
  }
  return undefined;
}

/** A file counts as unread if one of its variables is not set. */
function unreadFileText(env: NodeJS.Dict<string>): string | undefined {
  const namesIn = (path: string) => [...peekEnvFiles({ folder: ".", paths: [path] }, env).keys()];
  const unread = (projectFolders(".") ?? [resolve()])
    .flatMap((folder) => USUAL_ENV_FILES.map((name) => join(folder, name)))
    .find((path) => namesIn(path).some((name) => env[name] === undefined));
  if (unread === undefined) return undefined;
  return (
    `${UNDEFINED_STORE}, while ${unread} is not loaded. ` +
    `Add "envFiles": ${JSON.stringify(USUAL_ENV_FILES)} beside "app" in the field "etask" of ` +
    'package.json, and begin the app module with: import "etask/env";'
  );
}

function otherAppText(url: string, env: NodeJS.Dict<string>): string | undefined {
  const storeOf = (record: RecordedEnv) =>
    peekEnvFiles(record, env).get("ETASK_STORE") || projectStoreUrl(record.folder);
  const other = unloadedRecords().find((record) => !isSameStore(storeOf(record), url));
  if (!other) return undefined;
  // Copied as it is written, a relative path would name yet another store.
  const folderNote = storeOf(other).startsWith("embedded:") ? ", with an absolute path" : "";
  return (
    `No store is configured, so tasks are kept in the folder ${directoryOf(url)}, but the app ` +
    `that ${join(other.folder, "package.json")} records uses another store. To share it, ` +
    `${adviceFor(other, "ETASK_STORE")}${folderNote}. To keep the folder, set ETASK_STORE=${shellWord(url)}`
  );
}

function deploymentText(url: string, env: NodeJS.Dict<string>): string | undefined {
  const isProduction = env.NODE_ENV === "production";
  if (!isProduction && !env.DATABASE_URL) return undefined;
  const isPostgres = /^postgres(ql)?:/.test(env.DATABASE_URL ?? "");
  return (
    `${isProduction ? "NODE_ENV is production" : "DATABASE_URL is set"}, but no store is ` +
    `configured, so tasks are kept in the folder ${directoryOf(url)}. Other machines cannot see ` +
    "them, and a deployment may delete them. Pass the option store, or set " +
    `ETASK_STORE=${isPostgres ? '"$DATABASE_URL"' : "postgres://HOST:PORT/DATABASE"}. ` +
    `To keep the folder, set ETASK_STORE=${shellWord(url)}`
  );
}

/**
 * The records that this process could have loaded: that of its own package, or else those of all
 * packages in its workspace. Empty if it has loaded one.
 */
function unloadedRecords(): RecordedEnv[] {
  const root = projectRoot(".");
  if (STORE_NOTES.hasRecord || root === undefined) return [];
  const own = findEnvFiles(".");
  if (own) return [own];
  return workspaceFolders(root).flatMap((folder) => unlessThrows(() => recordIn(folder)) ?? []);
}

/**
 * How to get a record's variable. "etask/env" is suggested only if it would find that record, which
 * must be in the working directory or above it.
 */
function adviceFor({ folder }: RecordedEnv, variable: string): string {
  const advice = `set ${variable} in the environment of this process`;
  const isOwn = projectFolders(".")?.includes(folder);
  return isOwn ? `begin the app module with import "etask/env", or ${advice}` : advice;
}
