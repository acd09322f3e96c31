// Finds programs that Debian lacks, and installs them from conda-forge if micromamba is in PATH.
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { MissingProgram, reasonOf } from "./debian.mjs";
import { ROOT } from "./setup.mjs";

const INSTALL_MS_MAX = 600_000;

/**
 * The folder with all `programs`: one of PATH, or `.cache/NAME/bin`, which gets the `packages`.
 *
 * @param {string} name
 * @param {readonly string[]} [programs]
 * @param {readonly string[]} [packages]
 * @throws MissingProgram if they cannot be installed.
 */
export async function findInConda(name, programs = [name], packages = programs) {
  const cache = join(ROOT, ".cache", name);
  const own = join(cache, "bin");
  const folders = [...(process.env.PATH ?? "").split(delimiter), own];
  const found = folders.find((folder) => programs.every((each) => existsSync(join(folder, each))));
  if (found) return found;
  try {
    await fromConda(packages, cache);
    return own;
  } catch (error) {
    const how = `install micromamba, or put ${programs.join(", ")} into one folder of PATH`;
    throw new MissingProgram(name, `${name} is missing; ${how}\n${reasonOf(error)}`);
  }
}

/**
 * Installs packages of conda-forge into a new folder.
 * @param {readonly string[]} packages
 * @param {string} folder
 */
export async function fromConda(packages, folder) {
  const args = ["create", "-qy", "--override-channels", "-c", "conda-forge", ...packages];
  await promisify(execFile)("micromamba", [...args, "-p", folder], { timeout: INSTALL_MS_MAX });
}
