import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { initProject } from "./init-project.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/** A folder with files, for the time of a test. */
async function makeFolder(files: Readonly<Record<string, string>>) {
  const folder = await mkdtemp(join(tmpdir(), "etask-init-"));
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    await writeFile(join(folder, path), text);
  }
  return {
    folder,
    read: (path: string) => readFile(join(folder, path), "utf8"),
    [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }),
  };
}

/** A project that has all packages. */
const INSTALLED = { "node_modules/etask/a": "", "node_modules/tsx/a": "" };

test("init: a folder without code becomes a package of ES modules in TypeScript", async () => {
  // What `npm init -y` writes, which nobody decided on.
  const manifest = '{\n  "name": "shop",\n  "type": "commonjs"\n}\n';
  await using folder = await makeFolder({ "package.json": manifest, "README.md": "# Shop" });
  const { files, next } = await initProject(folder.folder);
  expect(files).toEqual({
    "tasks.ts": "created",
    "producer.ts": "created",
    "tsconfig.json": "created",
    "package.json": "changed",
    ".gitignore": "created",
  });
  expect(next).toEqual(["npm install", "npm run worker", "npm run producer"]);
  expect(JSON.parse(await folder.read("package.json"))).toMatchObject({
    name: "shop",
    type: "module",
    etask: { app: "tasks.ts", envFiles: [".env.local", ".env"] },
    scripts: { worker: "etask worker", producer: "node --import etask/env producer.ts" },
    dependencies: { etask: `file:${relative(folder.folder, ROOT)}` },
  });
  expect(await folder.read("package.json")).not.toContain("tsx");
  expect(JSON.parse(await folder.read("tsconfig.json")).compilerOptions).toMatchObject({
    verbatimModuleSyntax: true,
    erasableSyntaxOnly: true,
  });
  expect(await folder.read("producer.ts")).toContain('from "./tasks.ts"');
  expect(await folder.read(".gitignore")).toBe("node_modules/\n.etask/\n");
});

test.each([
  ["tasks.ts", "etask-1.0.0.tgz"],
  ["tasks.ts", "notes.txt"],
  ["tasks.ts", "compose.yaml"],
  ["tasks.ts", "Dockerfile"],
  ["tasks.ts", "pnpm-workspace.yaml"],
  ["tasks.ts", "notes/plan.md"],
  ["tasks.ts", "api/main.py"],
  ["tasks.ts", "node_modules/a/index.js"],
  ["tasks.ts", ".yarn/releases/yarn.cjs"],
  ["src/tasks.ts", "src/.gitkeep"],
  ["tasks.ts", ".venv/lib/static/app.js"],
  ["tasks.ts", ".github/workflows/ci.yml"],
  ["tasks.ts", ".pnp.cjs"],
  ["tasks.mjs", ".github/scripts/release.js"],
  ["tasks.mjs", ".eslintrc.js"],
  ["tasks.mjs", "index.js"],
  ["tasks.mjs", "lib/routes/photos.cjs"],
  ["tasks.mjs", "pages/index.vue"],
  ["tasks.mjs", "jsconfig.json"],
])("init: only JavaScript and TypeScript are code: %s beside %s", async (app, file) => {
  await using folder = await makeFolder({ "package.json": '{ "type": "commonjs" }', [file]: "" });
  await initProject(folder.folder);
  const type = app.endsWith(".ts") ? "module" : "commonjs";
  expect(JSON.parse(await folder.read("package.json"))).toMatchObject({ type, etask: { app } });
});

test.each([
  [undefined, "node .tools/release.js", ".tools/release.js", ""],
  [undefined, 'make && node "./.tools/release"', ".tools/release.js", ""],
  [undefined, "mocha --require=./.tools/setup.js", ".tools/setup.js", ""],
  [undefined, "cd .tools && node release.js", ".tools/release.js", ""],
  [undefined, "node --test .tools/*.test.js", ".tools/a.test.js", ""],
  [undefined, "node bin/release", "bin/release", ""],
  [undefined, "bin/release --now", "bin/release", "#!/usr/bin/env node\n"],
  ["module", "./gradlew build", "gradlew", "#!/bin/sh\n"],
  ["module", ".venv/bin/python app.py", "app.py", ""],
  ["module", "ruff check --exclude .venv .", ".venv/lib/app.js", ""],
  ["module", "node node_modules/a/cli.js", "node_modules/a/cli.js", ""],
  ["module", 'echo "Error: no test specified" && exit 1', "notes.txt", ""],
])("init: the type is %s beside the script %s", async (type, script, file, text) => {
  const manifest = JSON.stringify({ scripts: { release: script } });
  await using folder = await makeFolder({ "package.json": manifest, [file]: text });
  await initProject(folder.folder);
  expect(JSON.parse(await folder.read("package.json")).type).toBe(type);
});

test("init: a package whose only code is a command keeps its kind of modules", async () => {
  await using folder = await makeFolder({ "package.json": '{ "bin": "shop" }', shop: "" });
  await initProject(folder.folder);
  expect(JSON.parse(await folder.read("package.json"))).not.toHaveProperty("type");
});

test("init: what package.json asks for already is fetched, not replaced", async () => {
  const manifest = '{"type":"module","dependencies":{"etask":"^1.0.0"}}';
  await using folder = await makeFolder({ "package.json": manifest, "a.js": "", "yarn.lock": "" });
  expect((await initProject(folder.folder)).next[0]).toBe("yarn install");
  expect(JSON.parse(await folder.read("package.json")).dependencies).toEqual({ etask: "^1.0.0" });
});

test("init: again it changes nothing and says the same", async () => {
  await using folder = await makeFolder({});
  const first = await initProject(join(folder.folder, "new", "folder"));
  const again = await initProject(first.folder);
  expect(again.next).toEqual(first.next);
  expect(new Set(Object.values(again.files))).toEqual(new Set(["kept"]));
});

test("init: a project keeps its files, its format, its language and its kind of modules", async () => {
  const manifest = '{\r\n\t"files": ["a", "b"],\r\n\t"scripts": { "worker": "mine" }\r\n}';
  await using folder = await makeFolder({
    ...INSTALLED,
    "package.json": manifest,
    ".gitignore": "dist",
    "index.js": "",
    "tasks.mjs": "// mine",
  });
  const { files, next } = await initProject(folder.folder);
  expect(files).toEqual({
    "etask-tasks.mjs": "created",
    "etask-producer.mjs": "created",
    "package.json": "changed",
    ".gitignore": "changed",
  });
  expect(next).toEqual(["npm run etask:worker", "npm run producer"]);
  expect(await folder.read("package.json")).toBe(
    manifest.replace(
      '{ "worker": "mine" }',
      '{\r\n\t\t"worker": "mine",\r\n\t\t"etask:worker": "etask worker",' +
        '\r\n\t\t"producer": "node --import etask/env etask-producer.mjs"\r\n\t},' +
        '\r\n\t"etask": {\r\n\t\t"app": "etask-tasks.mjs",' +
        '\r\n\t\t"envFiles": [\r\n\t\t\t".env.local",\r\n\t\t\t".env"\r\n\t\t]\r\n\t}',
    ),
  );
  expect(await folder.read(".gitignore")).toBe("dist\n.etask/\n");
  expect(await folder.read("tasks.mjs")).toBe("// mine");
});

test("init: in a CommonJS project in TypeScript, files are ES modules that any compiler takes", async () => {
  await using folder = await makeFolder({
    ...INSTALLED,
    "node_modules/@types/node/a": "",
    "package.json": "{}",
    "tsconfig.json": "{}",
    "src/index.ts": "",
  });
  const { files, next } = await initProject(folder.folder);
  expect(files["tsconfig.json"]).toBe("kept");
  expect(next).toEqual(["npm run worker", "npm run producer"]);
  const producer = await folder.read("src/producer.mts");
  expect(producer).toContain('from "./tasks.mjs"');
  expect(producer).not.toMatch(/^(await|const)/m);
  expect((await initProject(folder.folder, "js")).files["src/producer.mjs"]).toBe("created");
});

test.each([
  ["node", "tasks.ts", "module", { allowImportingTsExtensions: true }],
  ["node", "tasks.ts", "module", { rewriteRelativeImportExtensions: true }],
  ["node", "tasks.mts", "commonjs", { rewriteRelativeImportExtensions: true }],
  ["tsx", "tasks.js", "module", {}],
  ["tsx", "tasks.mjs", "commonjs", {}],
  [
    "tsx",
    "tasks.js",
    "commonjs",
    { allowImportingTsExtensions: true, moduleResolution: "bundler" },
  ],
])(
  "init: %s runs a producer that imports %s, in %s with %j",
  async (runner, tasks, type, options) => {
    await using folder = await makeFolder({
      "package.json": JSON.stringify({ type }),
      "tsconfig.json": '{ "extends": "./base.json" }',
      "base.json": JSON.stringify({ compilerOptions: options }),
    });
    await initProject(folder.folder);
    const { scripts, devDependencies } = JSON.parse(await folder.read("package.json"));
    const [program, , , producer] = scripts.producer.split(" ");
    expect(program).toBe(runner);
    expect(await folder.read(producer)).toContain(`from "./${tasks}"`);
    expect("tsx" in devDependencies).toBe(runner === "tsx");
  },
);

test("init: existing TypeScript gets no tsconfig that refuses or changes it", async () => {
  await using folder = await makeFolder({ "package.json": "{}", "index.ts": "enum Size { Big }" });
  await initProject(folder.folder);
  expect(await folder.read("tsconfig.json")).not.toMatch(/verbatim|erasable/);
  const { scripts } = JSON.parse(await folder.read("package.json"));
  expect(scripts.producer).toBe("node --import etask/env producer.mts");
});

test("init: a producer that runs with tsx goes on doing so", async () => {
  const scripts = { worker: "etask worker", producer: "tsx --import etask/env producer.ts" };
  const manifest = JSON.stringify({ type: "module", scripts });
  await using folder = await makeFolder({
    "package.json": manifest,
    "tasks.ts": "",
    "producer.ts": "",
  });
  await initProject(folder.folder);
  expect(JSON.parse(await folder.read("package.json")).scripts).toEqual(scripts);
});

test("init: in the other language it mends the scripts that it wrote, and no others", async () => {
  await using folder = await makeFolder(INSTALLED);
  await initProject(folder.folder, "js");
  const scripts = async () => JSON.parse(await folder.read("package.json")).scripts;
  expect(await scripts()).toEqual({
    worker: "etask worker",
    producer: "node --import etask/env producer.js",
  });
  await initProject(folder.folder, "ts");
  expect(await scripts()).toEqual({
    worker: "etask worker",
    producer: "node --import etask/env producer.ts",
  });
  expect(JSON.parse(await folder.read("package.json")).etask.app).toBe("tasks.ts");
});

test("init: another recorded module stays, and gets no env files", async () => {
  await using folder = await makeFolder({ "package.json": '{ "etask": { "app": "queue.ts" } }' });
  await initProject(folder.folder);
  const { scripts, etask } = JSON.parse(await folder.read("package.json"));
  expect(scripts.worker).toBe("etask worker --app tasks.ts");
  expect(etask).toEqual({ app: "queue.ts" });
});

test("init: a project that depends on typescript gets TypeScript", async () => {
  const manifest = '{ "type": "module", "devDependencies": { "typescript": "5" } }';
  await using folder = await makeFolder({ ...INSTALLED, "package.json": manifest, "src/a.ts": "" });
  expect((await initProject(folder.folder)).files).toMatchObject({ "src/tasks.ts": "created" });
});

test("init: a package.json that is not JSON is refused before anything is written", async () => {
  await using folder = await makeFolder({ "package.json": '{\n  "name": "shop",\n}' });
  const message = "package.json must be JSON; line 2, column 17: trailing comma.";
  await expect(initProject(folder.folder)).rejects.toMatchObject({ message });
  await expect(folder.read("tasks.ts")).rejects.toMatchObject({ code: "ENOENT" });
  const file = join(folder.folder, "package.json");
  await expect(initProject(file)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});

const BUNDLER = '{ "compilerOptions": { "moduleResolution": "Bundler" } /* as in Next */ }';

test.each([
  ["tasks.ts", { "tsconfig.json": BUNDLER }],
  ["tasks.ts", { "tsconfig.json": '{ "extends": "./base.json" }', "base.json": BUNDLER }],
  ["tasks.ts", { "tsconfig.json": BUNDLER.replace("{", '{ "extends": "./generated.json",') }],
  ["tasks.mts", { "tsconfig.json": BUNDLER, "tasks.mts": "", "producer.mts": "" }],
  ["tasks.mts", { "tsconfig.json": BUNDLER, "package.json": '{"etask":{"app":"tasks.mts"}}' }],
])("init: a CommonJS project with a bundler gets %s, case %#", async (app, files) => {
  await using folder = await makeFolder({ "package.json": "{}", ...files });
  await initProject(folder.folder);
  expect(JSON.parse(await folder.read("package.json")).etask.app).toBe(app);
  expect(await folder.read(app.replace("tasks", "producer"))).not.toMatch(/^(await|const)/m);
});

test.each([
  ["npm", { "web/package-lock.json": "" }],
  ["pnpm", { "web/pnpm-lock.yaml": "", "web/package-lock.json": "" }],
  ["pnpm", { "pnpm-workspace.yaml": "" }],
  ["yarn", { "package.json": '{ "workspaces": ["web"] }', "yarn.lock": "" }],
  ["yarn", { "web/package.json": '{ "packageManager": "yarn@4.9.0" }' }],
  ["bun", { "web/bun.lock": "" }],
  ["bun", { "web/bun.lockb": "", "web/yarn.lock": "" }],
  ["npm", { "yarn.lock": "" }],
])("init: advises %s beside %j", async (manager, files) => {
  await using folder = await makeFolder({ "web/package.json": "{}", ...files });
  const { next } = await initProject(join(folder.folder, "web"));
  expect(next).toEqual(["install", "run worker", "run producer"].map((to) => `${manager} ${to}`));
});

test("init: under Plug'n'Play, what is declared counts as installed", async () => {
  const manifest = '{ "dependencies": { "etask": "1" } }';
  await using folder = await makeFolder({ "package.json": manifest, ".pnp.cjs": "", "a.js": "" });
  expect((await initProject(folder.folder)).next).toEqual(["yarn run worker", "yarn run producer"]);
  expect((await initProject(folder.folder, "ts")).next[0]).toBe("yarn install");
});
