import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";

const LIBRARY = new URL("../../../dist/index.js", import.meta.url).href;

const moduleWith = (exported: string) => `
import { createApp, defineSchedule, defineTask } from "${LIBRARY}";
const child = defineTask({ name: "child", queue: "other", run: () => "x".repeat(400000) });
const run = async () => (await (await child.delay()).result()).length;
const tasks = [child, defineTask({ name: "parent", run })];
tasks.push(defineTask({ name: "apart", isolate: "thread", run }));
const schedules = [defineSchedule({ name: "daily", task: child, every: "1d" })];
${exported} createApp({ store: "embedded:own", tasks, schedules, payloadBytesMax: "1MiB" });
`;

test.each(["export const app =", "export const app = await", "export default"])(
  "app module: commands use the options of `%s`, and --store moves it",
  async (exported) => {
    await using sandbox = await makeSandbox();
    const here = { cwd: sandbox.directory };
    await writeFile(join(sandbox.directory, "app.mjs"), moduleWith(exported));
    const flags = ["--app", "app.mjs", "--store", "embedded:moved"];
    sandbox.startWith(here, ["worker", ...flags, "--queues", "*"]);
    for (const name of ["parent", "apart"]) {
      const { stdout } = await sandbox.etaskWith(here, "enqueue", name, ...flags, "--wait");
      expect(stdout).toContain("400000");
    }
    const listed = await sandbox.etaskWith(here, "schedules", "list", "--store", "embedded:moved");
    expect(listed.stdout).toContain("daily");
    expect(existsSync(join(sandbox.directory, "own"))).toBe(false);

    // The place sets ETASK_STORE, which ranks below the app's own store.
    await sandbox.etaskWith(here, "enqueue", "child", "--app", "app.mjs", "--id", "mine");
    const own = await sandbox.etaskWith(here, "tasks", "list", "--store", "embedded:own");
    expect(own.stdout).toContain("mine");
  },
);

test("app module: a wrong option of its app is a usage error", async () => {
  await using sandbox = await makeSandbox();
  const here = { cwd: sandbox.directory };
  const source = moduleWith("export const app =").replace('"1MiB"', "-1");
  await writeFile(join(sandbox.directory, "app.mjs"), source);
  const { code, stderr } = await sandbox.etaskWith(here, "worker", "--app", "app.mjs");
  expect([code, stderr]).toEqual([2, expect.stringContaining("payloadBytesMax")]);
});
