/** Edits `package.json`, and finds where packages come from. */
import { existsSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { basename, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { applyEdits, modify, parse } from "jsonc-parser";
import { decodeLeniently } from "../base/text/decode-text.ts";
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
const OWN = fileURLToPath(new URL("../../", import.meta.url));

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

/** The package manager that the project or its workspace uses. Another would break its install. */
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

/** Tolerant, because a mistake elsewhere in the file must not stop a command or hide a field. */
export function looseJsonAt(path: string): Record<string, unknown> {
  try {
    return Object(parse(decodeLeniently(readFileSync(path))));
  } catch {
    return {};
  }
}

/** The version, URL or path by which a project in `folder` can depend on the running etask. */
export async function sourceOfThis(folder: string): Promise<string> {
  const modules = dirname(OWN);
  const installer = basename(modules) === "node_modules" ? dirname(modules) : undefined;
  // npx also leaves a package.json with the requested source: a version, a URL or a file.
  const given = installer && (await dependenciesIn(installer)).etask;
  const path = given === undefined ? OWN : /^file:(?!\/\/)(.*)$/.exec(given)?.[1];
  if (path === undefined) return given ?? OWN;
  return `file:${relative(folder, resolve(installer ?? "", path))}`;
}

/** The version range of a package that etask itself uses. */
export async function rangeOf(name: string): Promise<string> {
  return (await dependenciesIn(OWN))[name] ?? "*";
}

async function dependenciesIn(folder: string): Promise<Readonly<Record<string, string>>> {
  const path = join(folder, "package.json");
  if (!existsSync(path)) return {};
  const { dependencies, devDependencies } = JSON.parse(await readFile(path, "utf8"));
  return { ...devDependencies, ...dependencies };
}
