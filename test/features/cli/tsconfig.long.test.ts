import { writeFile } from "node:fs/promises";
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
    "an alias of both that only the root resolves",
    "@/text",
    { "tsconfig.json": ALIAS, "web/tsconfig.json": ALIAS, "lib/text.ts": PLAIN },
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

const DISAGREEING = {
  "tsconfig.json": { compilerOptions: { target: "es2017" } },
  "web/tsconfig.json": { compilerOptions: { target: "es2022" } },
};
const NAMES_BOTH = /web\/tsconfig\.json.*(?<!web)\/tsconfig\.json.*TSX_TSCONFIG_PATH/;

test("tsconfig: a command's warning and its load error name both files", async () => {
  await using project = await makeProject({ ...DISAGREEING, "web/tasks.ts": 'import "@/absent";' });
  const lines = (await project.etask("tasks list --app web/tasks.ts")).stderr.split("\n");
  expect(lines.filter((line) => NAMES_BOTH.test(line))).toEqual([
    expect.stringContaining("disagree on class fields"),
    expect.stringContaining("could not be loaded"),
  ]);
});

test.each(["web/tasks.ts", "tasks.js"])(
  "tsconfig: a worker of %s and its runner warn of class fields once",
  async (app) => {
    const tasks = `import { defineTask } from "etask";
      import { pathToFileURL } from "node:url";
      const isolate = { kind: "thread", module: pathToFileURL("web/tasks.ts").href };
      export const greet = defineTask({ name: "greet", isolate, run() {} });`;
    const files = { ...DISAGREEING, "web/tasks.ts": tasks, "tasks.js": tasks };
    await using project = await makeProject(files);
    const worker = project.start(`worker --app ${app}`);
    await worker.line("stdout", (line) => line.includes("worker started"));
    worker.signal("SIGTERM");
    const lines = (await worker.ended).stdout.split("\n");
    expect(lines.filter((line) => NAMES_BOTH.test(line))).toHaveLength(1);
  },
);

test("tsconfig: TSX_TSCONFIG_PATH may name a file in UTF-16, and stays set", async () => {
  await using project = await makeProject({
    ...DISAGREEING,
    "lib/text.ts": PLAIN,
    "web/tasks.ts": `import { text } from "@/text";
      console.log(text, process.env.TSX_TSCONFIG_PATH);`,
  });
  await writeFile(project.path("one.json"), `\ufeff${JSON.stringify(ALIAS)}`, "utf16le");
  const env = { TSX_TSCONFIG_PATH: "one.json" };
  expect((await project.etask("worker --app web/tasks.ts", env)).stdout).toBe("hello one.json");
});

test("tsconfig: a single one is named if an import is not found", async () => {
  await using project = await makeProject({ "tsconfig.json": "", "tasks.ts": 'import "@/text";' });
  const { stderr } = await project.etask("worker --app tasks.ts");
  expect(stderr).toMatch(/aliases come from .*tsconfig\.json.*TSX_TSCONFIG_PATH/);
});
