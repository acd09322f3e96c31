/** Commands, scripts and builds beside the env files of a project. */
import { existsSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { makeProject } from "./project.ts";

const TASKS = `import { createApp, defineTask } from "etask";
  export const city = defineTask({ name: "city", run: () => process.env.CITY });
  export const app = createApp({ store: process.env.SHOP_URL, tasks: [city] });`;
const PRODUCER = `import "etask/env";
  import { app, city } from "./tasks.js";
  await city.delay(undefined, { id: "a" });
  await app.close();`;
const RECORDED = {
  "tasks.js": TASKS,
  "producer.js": PRODUCER,
  ".env": "SHOP_URL=embedded:shop",
  "package.json": { type: "module", etask: { app: "tasks.js", envFiles: [".env.local", ".env"] } },
};

test("recorded env: a script and a worker share the store, and --watch follows a new file", async () => {
  await using project = await makeProject(RECORDED);
  await project.node("producer.js");
  const worker = project.start("worker --watch");
  try {
    await worker.line("stdout", (line) => line.includes("worker started"));
    expect(await project.etask("tasks wait a")).toMatchObject({ code: 0 });
    await writeFile(project.path(".env.local"), "CITY=Rome");
    const city = async () => (await project.etask("enqueue city --wait")).stdout;
    await expect.poll(city).toContain("Rome");
  } finally {
    // SIGKILL would leave the watcher's child behind.
    worker.signal("SIGTERM");
    await worker.ended;
  }
  expect(existsSync(project.path(".etask"))).toBe(false);
});

test("recorded env: --env-file wins, and --app brings the files of its own package", async () => {
  const nested = Object.entries(RECORDED).map(([path, text]) => [`web/${path}`, text]);
  const files = { ...Object.fromEntries(nested), "other.env": "SHOP_URL=embedded:other" };
  await using project = await makeProject(files);
  const list = async (flags: string) => (await project.etask(`tasks list ${flags}`)).stderr;
  expect(await list("--app web/tasks.js")).toContain("embedded:shop does not exist");
  expect(await list("--app web/tasks.js --env-file other.env")).toContain("embedded:other does");
});

test("recorded env: a package that records no files does not get its workspace's", async () => {
  await using project = await makeProject({
    ".env": "ETASK_STORE=embedded:root",
    "package.json": { workspaces: ["web"], etask: { app: "tasks.js", envFiles: [".env"] } },
    "web/package.json": { type: "module", etask: { app: "tasks.js" } },
    "web/tasks.js": TASKS,
  });
  const inside = await project.etask("tasks list", {}, "web");
  const above = await project.etask("tasks list --app web/tasks.js");
  for (const { stderr } of [inside, above]) expect(stderr).toContain(".etask does not exist");
});

test("recorded env: a script that starts outside a project gets the files of its own", async () => {
  const nested = Object.entries(RECORDED).map(([path, text]) => [`web/${path}`, text]);
  await using project = await makeProject(Object.fromEntries(nested));
  await rm(project.path("package.json"));
  await project.node("web/producer.js");
  expect(existsSync(project.path("shop"))).toBe(true);
});

test.each([
  ["phase-production-build", "", false],
  ["phase-production-build", "await", true],
  ["phase-production-server", "", true],
])("in Next's %s, `%s createApp({ schedules })` opens the store: %s", async (phase, use, opens) => {
  await using project = await makeProject({
    "route.js": `import { createApp, defineSchedule, defineTask } from "etask";
      const task = defineTask({ name: "bill", run() {} });
      const schedules = [defineSchedule({ name: "billing", task, every: "1d" })];
      ${use} createApp({ tasks: [task], schedules });`,
  });
  await project.node("route.js", { NEXT_PHASE: phase });
  expect(existsSync(project.path(".etask"))).toBe(opens);
});
