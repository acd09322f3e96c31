/**
 * Lists the package folders of an npm, Yarn, Bun or pnpm workspace. It reads the glob patterns,
 * such as `packages/*` and `!packages/old`, from `package.json` and `pnpm-workspace.yaml`, and
 * matches them against the file system.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join, relative, sep } from "node:path";
import { decodeLeniently } from "../base/text/decode-text.ts";
import { unlessThrows } from "../base/unless-throws.ts";

const FOLDERS_MAX = 5_000;

/** The folders that the workspace at `root` lists; of a huge workspace, only the first ones. */
export function workspaceFolders(root: string): string[] {
  const patterns = [...manifestPatterns(root), ...pnpmPatterns(root)];
  const excluded = patterns
    .filter((each) => each.startsWith("!"))
    .map(segmentsOf)
    .map(matcherOf);
  const found = new Set<string>();
  const visits = patterns
    .filter((each) => !each.startsWith("!"))
    .map((each) => ({ folder: root, segments: segmentsOf(each) }));
  const visit = (folder: string, segments: string[]) => {
    if (visits.length < FOLDERS_MAX) visits.push({ folder, segments });
  };
  // A breadth-first search: `visits` grows during the loop. Each entry is a folder and the path
  // segments of a pattern that remain to be matched below it.
  for (const { folder, segments } of visits) {
    const [first, ...rest] = segments;
    if (first === undefined) found.add(folder);
    else if (!/[*?{]/.test(first)) visit(join(folder, first), rest);
    else {
      const isDeep = first === "**";
      if (isDeep) visit(folder, rest);
      const matcher = matcherOf([first]);
      for (const name of subfolders(folder)) {
        if (matcher.test(`${name}/`)) visit(join(folder, name), isDeep ? segments : rest);
      }
    }
  }
  const pathOf = (folder: string) => `${relative(root, folder).replaceAll(sep, "/")}/`;
  return [...found].filter((folder) => !excluded.some((each) => each.test(pathOf(folder))));
}

function manifestPatterns(root: string): string[] {
  const { workspaces } = Object(unlessThrows(() => JSON.parse(textOf(root, "package.json"))));
  const list: unknown = workspaces?.packages ?? workspaces;
  return Array.isArray(list) ? list.filter((each) => typeof each === "string") : [];
}

/** Extracts the list `packages`, as `- item` lines or as `[a, b]`, without a YAML parser. */
function pnpmPatterns(root: string): string[] {
  const text = unlessThrows(() => textOf(root, "pnpm-workspace.yaml")) ?? "";
  const [, after = ""] = text.replace(/#.*/g, "").split(/^["']?packages["']? *:/m);
  const [list = ""] = after.split(/^["']?\w/m);
  const items = list.match(/"[^"]*"|'[^']*'|[^\s,[\]]+/g) ?? [];
  return items.filter((each) => each !== "-").map((each) => each.replace(/^["']|["']$/g, ""));
}

function segmentsOf(pattern: string): string[] {
  const segments = pattern.replace(/^!/, "").split("/");
  return segments.filter((each) => each !== "" && each !== ".");
}

/** Turns a glob's segments into a regular expression for relative paths that end with a slash. */
function matcherOf(segments: readonly string[]): RegExp {
  const sourceOf = (segment: string) =>
    segment
      .replace(/[.+^$()|[\]\\]/g, "\\$&")
      .replaceAll("?", "[^/]")
      .replace(/\*+/g, "[^/]*")
      .replace(/\{([^{}]*)\}/g, (_, names: string) => `(?:${names.replaceAll(",", "|")})`);
  const parts = segments.map((each) => (each === "**" ? "(?:[^/]+/)*" : `${sourceOf(each)}/`));
  return new RegExp(`^${parts.join("")}$`);
}

function subfolders(folder: string): string[] {
  return (unlessThrows(() => readdirSync(folder, { withFileTypes: true })) ?? [])
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name)
    .filter((name) => name !== "node_modules" && !name.startsWith("."));
}

function textOf(folder: string, name: string): string {
  return decodeLeniently(readFileSync(join(folder, name)));
}
