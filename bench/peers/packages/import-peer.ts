import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { installIn, ROOT } from "../../../scripts/setup.mjs";

// This folder is a package of its own, so that the peers are no dependencies of etask, and nothing
// but this file is in it: what is in it cannot import "etask".
const FOLDER = "bench/peers/packages";

/**
 * Loads a package of this folder's node_modules. The name is no literal, so that etask itself can
 * be compiled where the peers are not installed; each module says what it uses of its peer.
 */
export async function importPeer(name: string): Promise<unknown> {
  return import(name);
}

/** `name version` as installed. */
export async function peerVersion(name: string): Promise<string> {
  const text = await readFile(join(ROOT, FOLDER, "node_modules", name, "package.json"), "utf8");
  return `${name} ${(JSON.parse(text) as { version: string }).version}`;
}

/**
 * Installs the peers when they are missing or older than the lock file.
 *
 * @throws Refusal when npm fails.
 */
export async function ensurePeers(): Promise<void> {
  await installIn(FOLDER, "the peers");
}

/** The first line that a program prints. */
export async function firstLine(file: string, ...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(file, args, { timeout: 30_000 });
  return stdout.split("\n")[0] ?? "";
}
