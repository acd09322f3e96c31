/** The env files that `package.json` records, as in `"etask": { "envFiles": [".env"] }`. */
import { readFileSync, statSync } from "node:fs";
import { join, resolve, sep } from "node:path";
import { InvalidOptionsError } from "../base/errors.ts";
import { decodeLeniently } from "../base/text/decode-text.ts";
import { shown } from "../base/values/options.ts";
import { projectFolders, USUAL_ENV_FILES } from "../store/project-store.ts";
import { parseStoreUrl } from "../store/store-url.ts";
import { readEnvFile } from "./env-file.ts";

/** The env files of a package. */
export interface RecordedEnv {
  /** The folder of its `package.json`. */
  readonly folder: string;
  /** Absolute paths, of which the first wins. They need not exist. */
  readonly paths: readonly string[];
}

/**
 * The record of the nearest `package.json` that has the field `etask`, up to the root of the
 * project. A package that records no files gets none: its workspace's may name another store.
 *
 * @param parse a parameter, because bundlers break the tolerant one that commands use
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the field is malformed.
 */
export function findEnvFiles(
  from: string,
  parse: (text: string) => unknown = JSON.parse,
): RecordedEnv | undefined {
  for (const folder of unlessFailing(() => projectFolders(from)) ?? []) {
    const path = join(folder, "package.json");
    const manifest = unlessFailing(() => parse(decodeLeniently(readFileSync(path))));
    const { etask } = Object(manifest);
    if (etask === undefined) continue;
    const { envFiles: names = [] }: { envFiles?: unknown } = Object(etask);
    if (!Array.isArray(names) || !names.every((name) => typeof name === "string" && name !== "")) {
      throw new InvalidOptionsError(
        `The field "etask.envFiles" in ${path} must be a list of paths, as in ` +
          `${JSON.stringify(USUAL_ENV_FILES)}; got ${shown(names)}.`,
      );
    }
    return { folder, paths: names.map((name) => resolve(folder, name)) };
  }
  return undefined;
}

/** The working directory's record or, outside a project as under a supervisor, the script's. */
export function findProgramEnvFiles(script: string | undefined): RecordedEnv | undefined {
  const isOwnScript = script !== undefined && !script.split(sep).includes("node_modules");
  const isInProject = unlessFailing(() => projectFolders(".")) !== undefined;
  return findEnvFiles(isOwnScript && !isInProject ? script : ".");
}

/**
 * Adds the variables of the files that exist to `env`, unless they are set, and returns warnings.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when a file exists but cannot be read.
 */
export function loadRecordedEnv(
  recorded: RecordedEnv | undefined,
  env: NodeJS.Dict<string>,
): string[] {
  if (!recorded) return [];
  // A folder named `.env` is usually a virtual environment of Python.
  const exists = (path: string) => unlessFailing(() => !statSync(path).isDirectory());
  return recorded.paths.filter(exists).flatMap((path) => {
    const { variables, warnings } = readEnvFile(path, `The env file ${path}`);
    for (const [name, value] of variables) {
      env[name] ??= name === "ETASK_STORE" ? storeFrom(recorded.folder, value) : value;
    }
    return warnings;
  });
}

/** The files are found from any subfolder, so a relative store must not depend on that. */
function storeFrom(folder: string, url: string): string {
  // A malformed URL is refused by whoever uses it.
  const location = unlessFailing(() => parseStoreUrl(url));
  return location?.driver === "embedded" ? `embedded:${resolve(folder, location.directory)}` : url;
}

/** A file, or even the working directory, may be missing. */
function unlessFailing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
