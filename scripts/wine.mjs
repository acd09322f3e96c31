// Finds Wine and Node for Windows, for the check of that platform.
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fromConda } from "./conda.mjs";
import { installPackages, MissingProgram, reasonOf } from "./debian.mjs";
import { ROOT } from "./setup.mjs";

const PACKAGES = ["wine", "wine64"];
const NODE_FOLDER = join(ROOT, ".cache", "windows-node");

/** Installs Debian's Wine unless PATH has one, which requires root. */
export async function ensureWine() {
  if (!hasWine()) await installPackages(PACKAGES);
}

/**
 * The path of a `node.exe` for the `wine` in PATH. It is installed from conda-forge if missing.
 *
 * @throws MissingProgram if either cannot be had.
 */
export async function findWindowsNode() {
  if (!hasWine()) {
    throw new MissingProgram("wine", `wine is missing; apt-get install ${PACKAGES.join(" ")}`);
  }
  const node = join(NODE_FOLDER, "node.exe");
  try {
    // Node 26 cannot reserve its memory under the Wine 8 of Debian 12.
    if (!existsSync(node)) await fromConda(["nodejs=22"], NODE_FOLDER, "win-64");
    return node;
  } catch (error) {
    const how = `install micromamba, or put node.exe into ${NODE_FOLDER}`;
    throw new MissingProgram(
      "windows-node",
      `Node for Windows is missing; ${how}\n${reasonOf(error)}`,
    );
  }
}

function hasWine() {
  return spawnSync("wine", ["--version"]).status === 0;
}
