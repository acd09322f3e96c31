import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";

test("default store: whoever only reads makes none, and all folders of a project share one", async () => {
  await using sandbox = await makeSandbox();
  const inFolder = (name: string) => ({
    cwd: join(sandbox.directory, name),
    env: { ETASK_STORE: "" },
  });
  await mkdir(join(sandbox.directory, "api/src"), { recursive: true });
  await writeFile(join(sandbox.directory, "package.json"), "{}");
  const store = join(sandbox.directory, ".etask");
  const reads = [
    ["tasks", "list"],
    ["tasks", "failed"],
    ["queues", "list"],
    ["workers", "list"],
    ["schedules", "list"],
    ["doctor"],
  ];
  const ends = await Promise.all(reads.map((args) => sandbox.etaskWith(inFolder("api"), ...args)));
  expect(ends.map(({ code }) => code)).toEqual(reads.map(() => 0));
  expect(ends.at(-1)?.stdout).toContain(`store embedded:${store}\nwarning  store`);
  expect(existsSync(store)).toBe(false);
  const enqueue = ["enqueue", "disk.scan", "--id", "d1"];
  expect((await sandbox.etaskWith(inFolder("api/src"), ...enqueue)).code).toBe(0);
  expect(existsSync(store)).toBe(true);
  expect((await sandbox.etaskWith(inFolder("."), "tasks", "list")).stdout).toContain("d1");
});

test("default store: a watch waits for the store that another process makes", async () => {
  await using sandbox = await makeSandbox();
  const watch = sandbox.start("tasks", "watch");
  await watch.line("stderr", (line) => line.includes("Waiting for it."));
  expect(existsSync(join(sandbox.directory, "store"))).toBe(false);
  await sandbox.within((app) => app.tasks.enqueue("disk.scan", undefined, { id: "d1" }));
  await watch.line("stderr", (line) => line.includes("Watching changes"));
  await sandbox.within((app) => app.tasks.enqueue("disk.scan", undefined, { id: "d2" }));
  await watch.line("stdout", (line) => line.includes("d2"));
  watch.signal("SIGINT");
  expect((await watch.ended).code).toBe(0);
});

test("enqueue --wait: says that nobody works on the task, and how to start a worker", async () => {
  await using sandbox = await makeSandbox();
  const waits = sandbox.start("enqueue", "disk.scan", "--wait");
  const said = await waits.line("stderr", (line) => line.includes("no worker has started"));
  expect(said).toMatch(/No live worker serves queue default\. Start a worker: npx etask worker/);
  expect(said).toContain(sandbox.store);
});

test("embedded store: Git ignores it, also one from before, but never files of the user", async () => {
  await using sandbox = await makeSandbox();
  const git = (...args: string[]) =>
    execFileSync("git", args, { cwd: sandbox.directory, encoding: "utf8", stdio: "pipe" });
  const untracked = async () => {
    await sandbox.etask("enqueue", "disk.scan");
    return git("ls-files", "--others", "--exclude-standard");
  };
  const ignoreFile = join(sandbox.directory, "store/.gitignore");
  git("init");
  expect(await untracked()).toBe("");
  await rm(ignoreFile);
  expect(await untracked()).toBe("");
  await rm(ignoreFile);
  await writeFile(join(sandbox.directory, "store/notes.md"), "");
  expect(await untracked()).toContain("store/notes.md");
});
