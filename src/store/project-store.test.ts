import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { projectStoreUrl } from "./project-store.ts";

let home: string;
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "etask-project-"));
});
afterEach(() => rmSync(home, { recursive: true }));

/** Creates files, and folders for names that end in a slash; returns the location of the store. */
function storeFrom(folder: string, ...made: readonly string[]): string {
  for (const name of [`${folder}/`, ...made]) {
    const path = join(home, name);
    mkdirSync(name.endsWith("/") ? path : join(path, ".."), { recursive: true });
    if (!name.endsWith("/")) writeFileSync(path, name.endsWith("package.json") ? "{}" : "");
  }
  return projectStoreUrl(join(home, folder)).replace(`embedded:${home}/`, "");
}

test("project store: all folders of a project share the one in its root", () => {
  expect(storeFrom("shop/src/jobs", "shop/package.json")).toBe("shop/.etask");
  expect(storeFrom("shop")).toBe("shop/.etask");
});

test("project store: the nearest existing one is used", () => {
  expect(storeFrom("shop/src/jobs", "shop/package.json", "shop/src/.etask/")).toBe(
    "shop/src/.etask",
  );
  expect(storeFrom("shop")).toBe("shop/.etask");
});

test("project store: Next's standalone server uses that of the project that built it", () => {
  const made = ["shop/package.json", "shop/.next/standalone/package.json"];
  expect(storeFrom("shop/.next/standalone", ...made)).toBe("shop/.etask");
});

test("project store: one above the project belongs to another project", () => {
  expect(storeFrom("shop/src", "shop/package.json", ".etask/")).toBe("shop/.etask");
});

test("project store: the packages of a workspace share the one in the workspace's root", () => {
  const packages = ["mono/package.json", "mono/api/package.json", "mono/jobs/package.json"];
  expect(storeFrom("mono/api/src", ...packages)).toBe("mono/api/.etask");
  writeFileSync(join(home, "mono/package.json"), '{ "workspaces": ["api", "jobs"] }');
  expect(storeFrom("mono/api/src")).toBe("mono/.etask");
  expect(storeFrom("mono/jobs")).toBe("mono/.etask");
  const pnpm = ["p/package.json", "p/pnpm-workspace.yaml", "p/api/package.json"];
  expect(storeFrom("p/api", ...pnpm)).toBe("p/.etask");
});

test("project store: without a project it is the folder's own, or the nearest", () => {
  expect(storeFrom("notes/today")).toBe("notes/today/.etask");
  expect(storeFrom("notes/today", "notes/.etask/")).toBe("notes/.etask");
});

test("project store: a file with that name and an invalid package.json do no harm", () => {
  expect(storeFrom("shop/src", "shop/package.json", "shop/src/.etask")).toBe("shop/.etask");
  writeFileSync(join(home, "shop/package.json"), "{");
  expect(storeFrom("shop/src")).toBe("shop/.etask");
});

test("project store: a workspace is found although its package.json has a byte-order mark", () => {
  storeFrom("mono/api", "mono/api/package.json");
  writeFileSync(join(home, "mono/package.json"), '\ufeff{ "workspaces": ["api"] }\r\n');
  expect(storeFrom("mono/api")).toBe("mono/.etask");
});
