/** The command uses Node's compile cache where that is safe, and otherwise runs without it. */
import { existsSync } from "node:fs";
import { chmod, mkdir, readdir, stat, symlink } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeProject } from "./project.ts";

const CACHE = `tmp/etask-compile-cache-${process.geteuid?.()}`;

/** An app module that prints the caches of the command and of a child process. */
const TASKS = `
  import { execFileSync } from "node:child_process";
  import { getCompileCacheDir } from "node:module";
  import { defineTask } from "etask";
  export const job = defineTask({ name: "job", run() {} });
  const child = execFileSync(process.execPath, ["-p", "require('module').getCompileCacheDir()"]);
  console.error(getCompileCacheDir(), String(child).trim());`;

async function openProject() {
  const project = await makeProject({ "tasks.js": TASKS });
  await mkdir(project.path("tmp"));
  const run = async (command: string, env = {}) => {
    const ended = await project.etask(command, { TMPDIR: project.path("tmp"), ...env });
    expect(ended.code, ended.stderr).toBe(0);
    return ended;
  };
  const caches = async (env = {}) => {
    const { stderr } = await run("tasks list --app tasks.js --store embedded:store", env);
    return stderr.split("\n")[0]?.split(" ");
  };
  return { ...project, run, caches };
}

test("the second start takes all of etask from a private cache", async () => {
  await using project = await openProject();
  await project.run("--version");
  expect((await stat(project.path(CACHE))).mode & 0o777).toBe(0o700);
  const { stderr } = await project.run("--version", { NODE_DEBUG_NATIVE: "COMPILE_CACHE" });
  expect(stderr).toMatch(/dist\/parts\/\w+\.js was accepted/);
  expect(stderr).not.toMatch(/was (rejected|not initialized)/);
  const [folder = ""] = await readdir(project.path(CACHE));
  const files = await readdir(join(project.path(CACHE), folder));
  const sizes = await Promise.all(
    files.map((file) => stat(project.path(join(CACHE, folder, file)))),
  );
  // Only the part that "etask" imports is that large.
  expect(Math.max(...sizes.map(({ size }) => size))).toBeGreaterThan(300_000);
});

test("a child process gets no cache, unless the user names one", async () => {
  await using project = await openProject();
  expect(await project.caches()).toEqual([expect.stringContaining(CACHE), "undefined"]);
  const own = expect.stringContaining(project.path("own"));
  expect(await project.caches({ NODE_COMPILE_CACHE: project.path("own") })).toEqual([own, own]);
});

test.each([
  { NODE_DISABLE_COMPILE_CACHE: "1" },
  { NODE_V8_COVERAGE: "coverage" },
  { TMPDIR: "tmp/missing" },
  { TMPDIR: "/dev/null/unwritable" },
])("there is no cache with %j", async (env) => {
  await using project = await openProject();
  expect(await project.caches(env)).toEqual(["undefined", "undefined"]);
  expect(await readdir(project.path("tmp"))).toEqual([]);
});

test("a folder that others can write to is not used, nor is a link", async () => {
  await using project = await openProject();
  await mkdir(project.path("private"), { mode: 0o700 });
  await symlink(project.path("private"), project.path(CACHE));
  expect(await project.caches()).toEqual(["undefined", "undefined"]);

  await using other = await openProject();
  await mkdir(other.path(CACHE));
  await chmod(other.path(CACHE), 0o777);
  expect(await other.caches()).toEqual(["undefined", "undefined"]);
});

test("the command runs without the permission to write", async () => {
  await using project = await openProject();
  const { stderr } = await project.run("--version", {
    NODE_OPTIONS: "--permission --allow-fs-read=*",
  });
  expect(stderr).toBe("");
  expect(existsSync(project.path(CACHE))).toBe(false);
});
