import { expect, test } from "vitest";
import { makeProject, type ProjectFiles } from "./project.ts";

const REACT = {
  "node_modules/react/package.json": { exports: { "./jsx-runtime": "./runtime.js" } },
  "node_modules/react/runtime.js": "exports.jsx = (_tag, { children }) => children;",
};
const PLAIN = 'export const text = "hello";';
const JSX = "export const text = <p>hello</p>;";
const DECORATED = `export let text;
  const note = (_target, key) => void (text = String(key));
  class Mail { @note hello() {} }`;
const ALIAS = { compilerOptions: { paths: { "@/*": ["./lib/*"] } } };
const OWN_ALIAS = { "web/tsconfig.json": ALIAS, "web/lib/text.ts": PLAIN };
const PRESERVE = { compilerOptions: { jsx: "preserve" } };

test.each<[string, string, ProjectFiles]>([
  ["an alias of the module's tsconfig", "@/text", OWN_ALIAS],
  [
    "that alias beside the root's, in CommonJS",
    "@/text",
    { ...OWN_ALIAS, "tsconfig.json": ALIAS, "web/package.json": {} },
  ],
  [
    "an alias that only the root has",
    "@/text",
    { "tsconfig.json": ALIAS, "web/tsconfig.json": {}, "lib/text.ts": PLAIN },
  ],
  [
    "a referenced tsconfig",
    "@/text",
    {
      ...OWN_ALIAS,
      "web/tsconfig.json": { files: [], references: [{ path: "./app.json" }] },
      "web/app.json": ALIAS,
    },
  ],
  [
    "a tsconfig whose base is not installed",
    "./text",
    { "web/tsconfig.json": { extends: "@absent/base" }, "web/text.ts": PLAIN },
  ],
  [
    "JSX that a base leaves to a bundler",
    "@/text",
    {
      ...REACT,
      "base.json": PRESERVE,
      "web/tsconfig.json": { extends: "../base.json", ...ALIAS },
      "web/lib/text.tsx": JSX,
    },
  ],
  [
    "JSX of another package",
    "../mails/text",
    { ...REACT, "web/tsconfig.json": PRESERVE, "mails/text.tsx": JSX },
  ],
  [
    "the root's baseUrl and decorators",
    "text",
    {
      "tsconfig.json": {
        include: ["lib"],
        compilerOptions: { baseUrl: "lib", experimentalDecorators: true },
      },
      "web/tsconfig.json": {},
      "lib/text.ts": DECORATED,
    },
  ],
  ["JSX without a tsconfig", "./text.jsx", { ...REACT, "web/text.jsx": JSX }],
])("tsconfig: a worker and its runner compile %s", async (_what, specifier, files) => {
  await using project = await makeProject({
    ...files,
    "web/tasks.ts": `import { defineTask } from "etask";
      import { text } from "${specifier}";
      const run = () => process.env.TSX_TSCONFIG_PATH ?? text;
      export const greet = defineTask({ name: "greet", isolate: "thread", run });`,
  });
  const worker = project.start("worker --app web/tasks.ts");
  await worker.line("stdout", (line) => line.includes("worker started"));
  expect((await project.etask("enqueue greet --wait")).stdout).toContain('"hello"');
});

test("tsconfig: plain JavaScript that imports JSX is told how to get the compiler", async () => {
  await using project = await makeProject({ "tasks.js": 'import "./a.jsx";', "a.jsx": JSX });
  expect((await project.etask("worker --app tasks.js")).stderr).toContain("Rename it to .jsx");
});
