/** Edits `package.json`, and finds where packages come from. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { basename, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { applyEdits, modify } from "jsonc-parser";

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

/** Sets a member in JSON text; everything else keeps its format. */
export function withMember(text: string, path: readonly string[], value: string): string {
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? "  ";
  const formattingOptions = {
    insertSpaces: !indent.includes("\t"),
    tabSize: indent.length,
    eol: text.includes("\r\n") ? "\r\n" : "\n",
  };
  return applyEdits(text, modify(text, [...path], value, { formattingOptions }));
}

/** Whether a package is in the `node_modules` of the folder or of one above. */
export function isInstalled(folder: string, name: string): boolean {
  if (existsSync(join(folder, "node_modules", name))) return true;
  return dirname(folder) !== folder && isInstalled(dirname(folder), name);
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
