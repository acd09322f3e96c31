import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as reader from "get-tsconfig";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type ModuleTsconfig, namedTsconfig, tsconfigFor } from "./module-tsconfig.ts";

const ALIAS = { compilerOptions: { paths: { "@/*": ["./lib/*"] } } };
const REACT = { "node_modules/react/jsx-runtime.js": "" };

let root: string;
beforeEach(() => {
  root = realpathSync(mkdtempSync(join(tmpdir(), "etask-tsconfig-test-")));
});
afterEach(() => rmSync(root, { recursive: true }));

/** The tsconfig of `web/tasks.ts`, for a command that runs in the root of these files. */
function chosenAmong(files: Record<string, string | object>): ModuleTsconfig {
  for (const [name, content] of Object.entries({ "package.json": {}, ...files })) {
    const path = join(root, name);
    mkdirSync(dirname(path), { recursive: true });
    const isRaw = typeof content === "string" || Buffer.isBuffer(content);
    writeFileSync(path, isRaw ? content : JSON.stringify(content));
  }
  return tsconfigFor(join(root, "web/tasks.ts"), reader, root);
}

test.each(["tsconfig.json", "web/tsconfig.json"])("tsconfig: %s alone is used as it is", (name) => {
  expect(chosenAmong({ [name]: ALIAS })).toEqual({ path: join(root, name) });
});

test("tsconfig: the nearest wins, and that of the working directory fills its gaps", () => {
  const paths = { "@/*": ["./lib/*"], "~/*": ["./shared/*"] };
  const { extended } = chosenAmong({
    "tsconfig.json": { compilerOptions: { paths, experimentalDecorators: true } },
    "web/tsconfig.json": ALIAS,
  });
  expect(extended?.compilerOptions).toMatchObject({
    experimentalDecorators: true,
    paths: {
      "@/*": [join(root, "web/lib/*"), join(root, "lib/*")],
      "~/*": [join(root, "shared/*")],
    },
  });
});

test("tsconfig: of several references, the one that includes the module counts", () => {
  const { path } = chosenAmong({
    "tsconfig.json": { files: [], references: [{ path: "./tools" }, { path: "./app.json" }] },
    "tools/tsconfig.json": {},
    "app.json": { include: ["web"] },
  });
  expect(path).toBe(join(root, "app.json"));
});

test("tsconfig: one whose base is not installed is skipped", () => {
  const files = { "tsconfig.json": {}, "web/tsconfig.json": { extends: "@absent/base" } };
  expect(chosenAmong(files)).toEqual({ path: join(root, "tsconfig.json") });
});

test("tsconfig: a base's aliases stay relative to the base", () => {
  const { extended } = chosenAmong({
    "base.json": { compilerOptions: { baseUrl: "src", ...ALIAS.compilerOptions } },
    "tsconfig.json": { extends: "./base.json" },
    "web/tsconfig.json": { extends: "../tsconfig.json" },
  });
  expect(extended?.compilerOptions?.paths).toEqual({ "@/*": [join(root, "src/lib/*")] });
});

test.each([
  [{ jsx: "preserve" }, "react-jsx"],
  [{ jsx: "react" }, undefined],
  [{ jsx: "preserve", jsxImportSource: "absent" }, undefined],
])("tsconfig: the JSX mode that replaces %j is %s", (compilerOptions, jsx) => {
  const { extended } = chosenAmong({ ...REACT, "tsconfig.json": { compilerOptions } });
  expect(extended?.compilerOptions?.jsx).toBe(jsx);
});

test.each(["baseUrl", "paths", "jsxFactory", "jsxImportSource"])(
  "tsconfig: null unsets %s, as it does for tsc",
  (option) => {
    const compilerOptions = { ...ALIAS.compilerOptions, [option]: null };
    const { extended } = chosenAmong({ ...REACT, "tsconfig.json": { compilerOptions } });
    expect(extended?.compilerOptions?.jsx).toBe("react-jsx");
  },
);

function merged(outer: object, own: object, files = {}): ModuleTsconfig {
  return chosenAmong({
    "tsconfig.json": { compilerOptions: outer },
    "web/tsconfig.json": { compilerOptions: own },
    ...files,
  });
}

const alias = (pattern: string, target: string) => ({ paths: { [pattern]: [target] } });

test.each([
  [{ baseUrl: "src" }, { baseUrl: "." }, ["web/a/b/c", "src/a/b/c"]],
  [{ baseUrl: "src" }, alias("a/*", "./*"), ["web/b/c", "src/a/b/c"]],
  [alias("a/*", "./src/*"), alias("a/b/*", "./*"), ["web/c", "src/b/c"]],
  [alias("a/b/*", "./src/*"), alias("a/*", "./*"), ["src/c", "web/b/c"]],
  [alias("a/b/c", "./src/c"), { baseUrl: null }, ["src/c"]],
])("tsconfig: with the root's %j and the nearest's %j, a/b/c is in %j", (outer, own, locations) => {
  const config = merged(outer, own).extended ?? {};
  const match = reader.createPathsMatcher({ path: "/elsewhere/tsconfig.json", config });
  expect(match?.("a/b/c")).toEqual(locations.map((location) => join(root, location)));
});

test("tsconfig: the root's baseUrl does not hide a dependency of the nearest's package", () => {
  const files = { "web/package.json": { dependencies: { config: "3", "@shop/ui": "1" } } };
  const outer = { baseUrl: "src", ...alias("@shop/*", "./*") };
  const config = merged(outer, { baseUrl: "." }, files).extended ?? {};
  const match = reader.createPathsMatcher({ path: "/elsewhere/tsconfig.json", config });
  expect(match?.("config")).toEqual([join(root, "web/config")]);
  expect(match?.("constants")).toContain(join(root, "src/constants"));
  expect(match?.("@shop/ui")).toContain(join(root, "src/ui"));
});

test("tsconfig: an invalid alias is reported with its file", () => {
  expect(() => merged(alias("*/*", "./*"), {})).toThrow(join(root, "tsconfig.json"));
});

test("tsconfig: verbatimModuleSyntax counts only in the nearest", () => {
  const verbatim = { verbatimModuleSyntax: true };
  expect(merged(verbatim, {}).extended?.compilerOptions).not.toMatchObject(verbatim);
  expect(merged({}, verbatim).extended?.compilerOptions).toMatchObject(verbatim);
});

const OLD = { target: "ES2017" };
const NEW = { target: "ES2022" };

test.each([
  [OLD, NEW, true],
  [NEW, OLD, true],
  [OLD, { module: "nodenext" }, true],
  [NEW, { ...NEW, useDefineForClassFields: false }, true],
  [OLD, { ...NEW, useDefineForClassFields: false }, false],
  [NEW, { target: "esnext" }, false],
  [OLD, {}, false],
])("tsconfig: %j and %j disagree on class fields: %s", (outer, own, isWarned) => {
  expect(merged(outer, own).warning !== undefined).toBe(isWarned);
});

test("tsconfig: one without files has no class fields to disagree on", () => {
  const files = { "tsconfig.json": { files: [], compilerOptions: OLD } };
  expect(merged(OLD, NEW, files).warning).toBeUndefined();
});

test.each([
  ["5.9.2", "es5"],
  ["6.0.2", undefined],
])("tsconfig: with TypeScript %s, a missing target is %s", (version, target) => {
  const files = { "node_modules/typescript/package.json": { version } };
  expect(merged({}, {}, files).extended?.compilerOptions?.target).toBe(target);
  expect(merged({}, NEW, files).warning !== undefined).toBe(target === "es5");
});

const utf16 = (mark = "\ufeff") => Buffer.from(mark + JSON.stringify(ALIAS), "utf16le");

test.each([
  ["UTF-16LE", { "tsconfig.json": utf16() }],
  ["UTF-16BE", { "tsconfig.json": utf16().swap16() }],
  ["UTF-16 without a mark", { "tsconfig.json": utf16("") }],
  ["a base in UTF-16", { "tsconfig.json": { extends: "./base.json" }, "base.json": utf16() }],
])("tsconfig: %s is read, also through TSX_TSCONFIG_PATH", (_what, files) => {
  const expected = { extended: { compilerOptions: { paths: { "@/*": [join(root, "lib/*")] } } } };
  expect(chosenAmong(files)).toMatchObject(expected);
  expect(namedTsconfig(join(root, "tsconfig.json"), reader)).toMatchObject(expected);
});
