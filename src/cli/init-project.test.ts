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
  await using place = await makeFolder({ "package.json": manifest, "README.md": "# Shop" });
  const { files, next } = await initProject(place.folder);
  expect(files).toEqual({
    "tasks.ts": "created",
    "producer.ts": "created",
    "tsconfig.json": "created",
    "package.json": "changed",
    ".gitignore": "created",
  });
  expect(next).toEqual(["npm install", "npx etask worker", "npx tsx producer.ts"]);
  expect(JSON.parse(await place.read("package.json"))).toMatchObject({
    name: "shop",
    type: "module",
    etask: { app: "tasks.ts" },
    scripts: { worker: "etask worker", producer: "tsx producer.ts" },
    dependencies: { etask: `file:${relative(place.folder, ROOT)}` },
    devDependencies: { tsx: expect.stringMatching(/^\^\d/) },
  });
  expect(await place.read("producer.ts")).toContain('from "./tasks.ts"');
  expect(await place.read(".gitignore")).toBe("node_modules/\n.etask/\n");
});

test("init: what package.json asks for already is fetched, not replaced", async () => {
  const manifest = '{"type":"module","dependencies":{"etask":"^1.0.0"}}';
  await using place = await makeFolder({ "package.json": manifest, "a.js": "", "yarn.lock": "" });
  expect((await initProject(place.folder)).next[0]).toBe("yarn install");
  expect(JSON.parse(await place.read("package.json")).dependencies).toEqual({ etask: "^1.0.0" });
});

test("init: again it changes nothing and says the same", async () => {
  await using place = await makeFolder({});
  const first = await initProject(join(place.folder, "new", "folder"));
  const again = await initProject(first.folder);
  expect(again.next).toEqual(first.next);
  expect(new Set(Object.values(again.files))).toEqual(new Set(["kept"]));
});

test("init: a project keeps its files, its format, its language and its kind of modules", async () => {
  const manifest = '{\r\n\t"files": ["a", "b"],\r\n\t"scripts": { "worker": "mine" }\r\n}';
  await using place = await makeFolder({
    ...INSTALLED,
    "package.json": manifest,
    ".gitignore": "dist",
    "index.js": "",
    "tasks.mjs": "// mine",
  });
  const { files, next } = await initProject(place.folder);
  expect(files).toEqual({
    "etask-tasks.mjs": "created",
    "etask-producer.mjs": "created",
    "package.json": "changed",
    ".gitignore": "changed",
  });
  expect(next).toEqual(["npx etask worker", "node etask-producer.mjs"]);
  expect(await place.read("package.json")).toBe(
    manifest.replace(
      '{ "worker": "mine" }',
      '{\r\n\t\t"worker": "mine",\r\n\t\t"producer": "node etask-producer.mjs"\r\n\t},' +
        '\r\n\t"etask": {\r\n\t\t"app": "etask-tasks.mjs"\r\n\t}',
    ),
  );
  expect(await place.read(".gitignore")).toBe("dist\n.etask/\n");
  expect(await place.read("tasks.mjs")).toBe("// mine");
});

test("init: in a CommonJS project in TypeScript, files are ES modules that any compiler takes", async () => {
  await using place = await makeFolder({
    ...INSTALLED,
    "node_modules/@types/node/a": "",
    "package.json": "{}",
    "tsconfig.json": "{}",
    "src/index.ts": "",
  });
  const { files, next } = await initProject(place.folder);
  expect(files["tsconfig.json"]).toBe("kept");
  expect(next).toEqual(["npx etask worker", "npx tsx src/producer.mts"]);
  const producer = await place.read("src/producer.mts");
  expect(producer).toContain('from "./tasks.mjs"');
  expect(producer).not.toMatch(/^(await|const)/m);
  expect((await initProject(place.folder, "js")).next[1]).toBe("node src/producer.mjs");
});

test("init: in the other language it mends the scripts that it wrote, and no others", async () => {
  await using place = await makeFolder(INSTALLED);
  await initProject(place.folder, "js");
  const scripts = async () => JSON.parse(await place.read("package.json")).scripts;
  expect(await scripts()).toEqual({
    worker: "etask worker",
    producer: "node producer.js",
  });
  await initProject(place.folder, "ts");
  expect(await scripts()).toEqual({
    worker: "etask worker",
    producer: "tsx producer.ts",
  });
  expect(JSON.parse(await place.read("package.json")).etask).toEqual({ app: "tasks.ts" });
});

test("init: another recorded module stays", async () => {
  await using place = await makeFolder({ "package.json": '{ "etask": { "app": "queue.ts" } }' });
  expect((await initProject(place.folder)).next).toContain("npx etask worker --app tasks.ts");
  expect(JSON.parse(await place.read("package.json")).etask).toEqual({ app: "queue.ts" });
});

test("init: a project that depends on typescript gets TypeScript", async () => {
  const manifest = '{ "type": "module", "devDependencies": { "typescript": "5" } }';
  await using place = await makeFolder({ ...INSTALLED, "package.json": manifest, "src/a.ts": "" });
  expect((await initProject(place.folder)).files).toMatchObject({ "src/tasks.ts": "created" });
});

test("init: a package.json that is not JSON is refused before anything is written", async () => {
  await using place = await makeFolder({ "package.json": '{\n  "name": "shop",\n}' });
  const message = "package.json must be JSON; line 2, column 17: trailing comma.";
  await expect(initProject(place.folder)).rejects.toMatchObject({ message });
  await expect(place.read("tasks.ts")).rejects.toMatchObject({ code: "ENOENT" });
  const file = join(place.folder, "package.json");
  await expect(initProject(file)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});
