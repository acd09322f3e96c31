/**
 * Helpers for `etask init` that read and edit a project's `package.json`, detect its package
 * manager, and work out which dependencies to add.
 */

import { existsSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { basename, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { applyEdits, modify, parse } from "jsonc-parser";
import { decodeLeniently } from "../base/text/decode-text.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { projectFolders, upwards } from "../store/project-store.ts";

/** The members of `package.json` that etask reads. */
export interface Manifest {
  readonly type?: string;
  readonly scripts?: Readonly<Record<string, string>>;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
}

/** An entry of one of these groups of `package.json`. */
export type Member = readonly [
  group: "scripts" | "dependencies" | "devDependencies",
  name: string,
  value: string,
];

/** The folder of the running etask. */
const ETASK_FOLDER = fileURLToPath(new URL("../../", import.meta.url));

/** Each package manager's files. npm is last, because a stray `npm install` leaves its file. */
const MANAGER_FILES: Readonly<Record<string, readonly string[]>> = {
  pnpm: ["pnpm-lock.yaml", "pnpm-workspace.yaml"],
  bun: ["bun.lock", "bun.lockb"],
  yarn: ["yarn.lock", ".yarnrc.yml", ".pnp.cjs"],
  npm: ["package-lock.json"],
};

/** Sets a member in JSON text; everything else keeps its format. */
export function withMember(text: string, path: readonly string[], value: unknown): string {
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? "  ";
  const formattingOptions = {
    insertSpaces: !indent.includes("\t"),
    tabSize: indent.length,
    eol: text.includes("\r\n") ? "\r\n" : "\n",
  };
  return applyEdits(text, modify(text, [...path], value, { formattingOptions }));
}

/** Whether the code in a folder can import a package. */
export function isInstalled(folder: string, manifest: Manifest, name: string): boolean {
  const isDeclared = name in { ...manifest.dependencies, ...manifest.devDependencies };
  return upwards(folder).some(
    (each) =>
      existsSync(join(each, "node_modules", name)) ||
      // Yarn's Plug'n'Play has no node_modules, and provides only what is declared.
      (isDeclared && existsSync(join(each, ".pnp.cjs"))),
  );
}

/**
 * Detects the package manager of the project or its workspace, from the field `packageManager` or
 * else from lock files. The default is npm. Using another manager would break the project's
 * install.
 */
export function packageManagerOf(folder: string): string {
  for (const each of projectFolders(folder) ?? [folder]) {
    const [named] = String(looseJsonAt(join(each, "package.json")).packageManager).split("@");
    const managers = Object.entries(MANAGER_FILES);
    const found =
      managers.find(([manager]) => manager === named) ??
      managers.find(([, files]) => files.some((file) => existsSync(join(each, file))));
    if (found) return found[0];
  }
  return "npm";
}

/**
 * Reads a JSON file leniently, so that a syntax error in it neither stops a command nor hides the
 * other fields. Returns `{}` if the file cannot be read.
 */
export function looseJsonAt(path: string): Record<string, unknown> {
  return Object(unlessThrows(() => parse(decodeLeniently(readFileSync(path)))));
}

/**
 * The dependency specifier with which a project in `folder` gets the etask that is running. If
 * etask is installed in a `node_modules`, that is the version, URL or file which the installing
 * project requested. Otherwise it is the path of etask's own folder.
 */
export async function sourceOfThis(folder: string): Promise<string> {
  const modules = dirname(ETASK_FOLDER);
  const installer = basename(modules) === "node_modules" ? dirname(modules) : undefined;
  // This also works under npx, which writes a package.json with the requested specifier.
  const given = installer && (await dependenciesIn(installer)).etask;
  const path = given === undefined ? ETASK_FOLDER : /^file:(?!\/\/)(.*)$/.exec(given)?.[1];
  if (path === undefined) return given ?? ETASK_FOLDER;
  return `file:${relative(folder, resolve(installer ?? "", path))}`;
}

/** The version range of a package that etask itself uses. */
export async function rangeOf(name: string): Promise<string> {
  return (await dependenciesIn(ETASK_FOLDER))[name] ?? "*";
}

async function dependenciesIn(folder: string): Promise<Readonly<Record<string, string>>> {
  const path = join(folder, "package.json");
  if (!existsSync(path)) return {};
  const { dependencies, devDependencies } = JSON.parse(await readFile(path, "utf8"));
  return { ...devDependencies, ...dependencies };
}
