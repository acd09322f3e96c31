import { readdir } from "node:fs/promises";
import { join } from "node:path";

/** Sources in JavaScript or TypeScript, and the settings of their compilers. */
const CODE = /\.([cm]?[jt]sx?|vue|svelte|astro)$|^[jt]sconfig.*\.json$/i;
/** What belongs to tools. */
const IGNORED = /^\.|^node_modules$/;
const FOLDERS_MAX = 1_000;

/**
 * Whether a folder or its subfolders have JavaScript or TypeScript. Archives, documents, data and
 * other languages do not count. A tree that is too large to search is assumed to have some.
 */
export async function hasCode(root: string): Promise<boolean> {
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
