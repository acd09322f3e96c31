import { existsSync, readFileSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

const DIRECTORY = ".etask";

/** The files in which projects name their store. The first wins. */
export const USUAL_ENV_FILES: readonly string[] = [".env.local", ".env"];

/**
 * The URL of the store that belongs to the project around `folder`: the nearest `.etask` upwards,
 * or else a new one in the project's root. So a producer and a worker find the same store, whatever
 * folder they are started in.
 *
 * If several packages share a workspace, its root counts; without any `package.json`, the root is
 * `folder` itself. An `.etask` above the root belongs to another project.
 */
export function projectStoreUrl(folder: string): string {
  const start = resolve(folder);
  const own = projectFolders(start);
  const found = (own ?? upwards(start)).map((each) => join(each, DIRECTORY)).find(isDirectory);
  return `embedded:${found ?? join(own?.at(-1) ?? start, DIRECTORY)}`;
}

/** `folder` and those above it, up to the root of its project; `undefined` outside a project. */
export function projectFolders(folder: string): readonly string[] | undefined {
  const folders = upwards(resolve(folder));
  const root = rootOf(folders);
  return root === undefined ? undefined : folders.slice(0, folders.indexOf(root) + 1);
}

/** The root of the project around `folder`; `undefined` if there is no `package.json` above it. */
export function projectRoot(folder: string): string | undefined {
  return rootOf(upwards(resolve(folder)));
}

/** An absolute path and all folders above it. */
export function upwards(from: string): readonly string[] {
  const above = dirname(from);
  return above === from ? [from] : [from, ...upwards(above)];
}

function rootOf(folders: readonly string[]): string | undefined {
  // Next's standalone server runs beside a copy of package.json, which the next build deletes.
  const isProject = (folder: string) =>
    !folder.split(/[\\/]/).includes(".next") && existsSync(join(folder, "package.json"));
  const project = folders.findIndex(isProject);
  if (project === -1) return undefined;
  return folders.slice(project).find(isWorkspace) ?? folders[project];
}

/** Whether a folder is the root of a workspace of npm, Yarn or pnpm. */
function isWorkspace(folder: string): boolean {
  if (existsSync(join(folder, "pnpm-workspace.yaml"))) return true;
  try {
    // Like npm, the decoder drops a byte-order mark.
    const text = new TextDecoder().decode(readFileSync(join(folder, "package.json")));
    const manifest: unknown = JSON.parse(text);
    return manifest !== null && typeof manifest === "object" && "workspaces" in manifest;
  } catch {
    return false;
  }
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}
