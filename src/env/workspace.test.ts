import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { workspaceFolders } from "./workspace.ts";

const FOLDERS = ["apps/web/node_modules/a", "apps/old", "apps/.cache", "libs/shop/tasks", "other"];

test.each([
  ["package.json", '{ "workspaces": ["./apps/*", "!apps/old"] }', ["apps/web"]],
  ["package.json", '{ "workspaces": { "packages": ["other/", 7] } }', ["other"]],
  ["package.json", '{ "workspaces": ["{apps,libs}/?[!]", "{apps,libs}/s*"] }', ["libs/shop"]],
  ["package.json", '{ "workspaces": ', []],
  [
    "pnpm-workspace.yaml",
    "packages:\r\n  # other\r\n  - 'apps/**'\r\n  - \"!**/old/**\"\r\nignored:\r\n  - other\r\n",
    ["apps", "apps/web"],
  ],
  ["pnpm-workspace.yaml", "packages:\n- libs/*/*", ["libs/shop/tasks"]],
  ["pnpm-workspace.yaml", "packages: [other, 'libs/*']", ["libs/shop", "other"]],
])("workspace: %s with %j lists %j", async (file, text, folders) => {
  const root = await mkdtemp(join(tmpdir(), "etask-workspace-"));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const folder of FOLDERS) await mkdir(join(root, folder), { recursive: true });
  await writeFile(join(root, file), text);
  const found = workspaceFolders(root).map((folder) => relative(root, folder));
  expect(found.sort()).toEqual(folders);
});
