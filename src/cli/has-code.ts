import { existsSync, readFileSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { createRequire } from "node:module";
import { extname, join, relative, resolve } from "node:path";
import { unlessThrows } from "../base/unless-throws.ts";

/** Sources in JavaScript or TypeScript, and the settings of their compilers. */
const CODE = /\.([cm]?[jt]sx?|vue|svelte|astro)$|^[jt]sconfig.*\.json$/i;
/** What belongs to tools. Users write `.github`, and settings such as `.eslintrc.js`. */
const IGNORED = /^\.(?!github$|.*\.js$)|^node_modules$/;
/** A relative path that leads to another package. */
const FOREIGN = /(^|[\\/])(\.\.|node_modules)[\\/]/;
const GLOB_IN_DOT_FOLDER = /^(\.[^\\/*]+)[\\/].*\*/;
const BETWEEN_WORDS = /[\s"'=;&|()<>]+/;
const FOLDERS_MAX = 1_000;

/**
 * Whether a package has JavaScript or TypeScript, in its folders or in a file that one of its
 * `scripts` names. Archives, documents, data and other languages do not count. A tree that is too
 * large to search is assumed to have some.
 */
export async function hasCode(root: string, scripts: readonly unknown[]): Promise<boolean> {
  if (scripts.some((script) => namesCode(root, String(script)))) return true;
  const folders = [root];
  for (const folder of folders) {
    // A link may lead to a file, and a folder may belong to another user, as a database's does.
    const entries = await readdir(folder, { withFileTypes: true }).catch(() => []);
    for (const entry of entries.filter(({ name }) => !IGNORED.test(name))) {
      if (!entry.isDirectory() && CODE.test(entry.name)) return true;
      if (entry.isDirectory() || entry.isSymbolicLink()) folders.push(join(folder, entry.name));
    }
    if (folders.length > FOLDERS_MAX) return true;
  }
  return false;
}

/** Whether a script names a source of the package. Node finds one without its extension, too. */
function namesCode(root: string, script: string): boolean {
  const words = script.split(BETWEEN_WORDS);
  const require = createRequire(resolve(root, "package.json"));
  const folders = [".", ...words.filter((_, index) => words[index - 1] === "cd")];
  const paths = folders.flatMap((folder) => words.map((word) => resolve(root, folder, word)));
  return paths.some((path) => {
    const inPackage = relative(root, path);
    if (FOREIGN.test(inPackage)) return false;
    const [, globbed] = GLOB_IN_DOT_FOLDER.exec(inPackage) ?? [];
    if (globbed) return CODE.test(path) && existsSync(resolve(root, globbed));
    const file = unlessThrows(() => require.resolve(path));
    if (!file) return false;
    return extname(file) === "" ? isRunByNode(file, words) : CODE.test(file);
  });
}

function isRunByNode(file: string, words: readonly string[]): boolean {
  const text = unlessThrows(() => readFileSync(file, "latin1")) ?? "";
  return /^#!.*\bnode\b/.test(text) || (words.includes("node") && !text.startsWith("#!"));
}
