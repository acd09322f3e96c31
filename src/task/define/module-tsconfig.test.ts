import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as reader from "get-tsconfig";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type ModuleTsconfig, tsconfigFor } from "./module-tsconfig.ts";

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
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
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
    paths: { "@/*": [join(root, "web/lib/*")], "~/*": [join(root, "shared/*")] },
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
