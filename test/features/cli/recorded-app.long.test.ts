import { existsSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { makeProject } from "./project.ts";

const MANIFEST = { "package.json": { type: "module", etask: { app: "src/tasks.js" } } };
const TASKS = `import { createApp, defineSchedule, defineTask } from "etask";
  import { encrypt } from "etask/codec";
  console.log("LOADED");
  const task = defineTask({ name: "echo", run: (text) => text });
  export const app = createApp({
    store: "embedded:./own",
    tasks: [task, defineTask({ name: "limited", limit: { running: 1 }, run() {} })],
    schedules: [defineSchedule({ name: "daily", task, every: "1d" })],
    codec: encrypt({ keys: [Buffer.alloc(32, 1).toString("base64")] }),
  });`;

test("recorded app: commands use its store and codec, and only a worker declares", async () => {
  await using project = await makeProject({ ...MANIFEST, "src/tasks.js": TASKS });
  const enqueued = await project.etask('enqueue echo --id a --input "confidential"', {}, "src");
  expect(enqueued).toMatchObject({ code: 0, stdout: "a" });
  expect(readFileSync(project.path("own/etask.mdb")).includes("confidential")).toBe(false);
  expect((await project.etask("schedules list")).stdout).toBe("");
  expect((await project.etask("limits list")).stdout).toBe("");

  project.start("worker");
  const ended = await project.etask("tasks wait a --json");
  expect(JSON.parse(ended.stdout)).toMatchObject({ result: "confidential" });
  expect(await project.etask("schedules list", { ETASK_STORE: "embedded:other" })).toMatchObject({
    stdout: expect.stringContaining("daily"),
    stderr: expect.stringContaining("Using the store of src/tasks.js"),
  });
  expect(existsSync(project.path(".etask"))).toBe(false);
});

test("recorded app: --store and the commands without a store do not load it", async () => {
  await using project = await makeProject({ ...MANIFEST, "src/tasks.js": 'throw "LOADED";' });
  const commands = ["--version", "tasks -h", "completion bash", "metrics alerts", "init"];
  for (const command of [...commands, "enqueue echo --store embedded:other"]) {
    expect(await project.etask(command), command).toMatchObject({ code: 0, stderr: "" });
  }
  expect((await project.etask("worker --store embedded:other")).stderr).toContain("not loaded");
  expect((await project.etask("tasks list")).stderr).toMatch(/LOADED.*--store URL skips it/s);
});

test.each([
  [{ "package.json": { etask: "tasks.js" } }, /"etask" in .*package.json must name the app/],
  [MANIFEST, /does not exist. Check the path in .*package.json/],
  [{ ...MANIFEST, "src/tasks.js": `${TASKS} (await app).createWorker();` }, /creates a worker/],
])("recorded app: a mistake is named, case %#", async (files, text) => {
  await using project = await makeProject(files);
  expect(await project.etask("enqueue echo")).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(text),
  });
});

test("--env-file: works anywhere in any command, and names the variables that conflict", async () => {
  await using project = await makeProject({
    "a.env": "ETASK_STORE=embedded:first\nCITY=Rome\nSAME=1\nSET=1",
    "b.env": "CITY=second\nSAME=1\nSET=2",
    "tasks.js": TASKS,
  });
  const command = "--env-file a.env enqueue --env-file b.env echo";
  const { stdout: id, stderr } = await project.etask(command, { SET: "0" });
  expect(stderr).toContain("different values for CITY. The first file wins");
  expect(stderr).not.toContain("second");
  expect((await project.etask(`tasks get --env-file a.env ${id}`)).code).toBe(0);
  const worker = project.start(
    "--app tasks.js worker --queue mail --env-file a.env --env-file b.env",
  );
  expect(await worker.line("stderr", Boolean)).toContain("for CITY, SET.");
});

test("--env-file: a conflict is refused in any variable from which the app takes its store", async () => {
  await using project = await makeProject({
    "a.env": "DATABASE_URL=embedded:first",
    "b.env": "DATABASE_URL=embedded:second",
    "own.js": `import "etask/env";
      import { createApp } from "etask";
      export const app = await createApp({ store: process.env.DATABASE_URL });`,
  });
  const command = "tasks list --env-file a.env --env-file b.env";
  expect(await project.etask(`${command} --app own.js`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("a.env and b.env set different values for DATABASE_URL"),
  });
  expect((await project.etask(`${command} --app own.js --store embedded:first`)).code).toBe(0);
  expect((await project.etask(command)).code).toBe(0);
});

test("--app stores the limits, so a command can change one in a new store", async () => {
  await using project = await makeProject({ "tasks.js": TASKS.replace(/schedules: .*/, "") });
  expect((await project.etask("limits set limited --running 77 --app tasks.js")).code).toBe(0);
  expect((await project.etask("limits list --app tasks.js")).stdout).toContain("77");
});

test.each([
  ["schedules get", "daily", "schedule"],
  ["schedules trigger", "daily", "schedule"],
  ["limits get", "limited", "limit"],
  ["limits pause", "limited", "limit"],
])("recorded app: %s says how to store what is only declared", async (command, name, kind) => {
  await using project = await makeProject({ ...MANIFEST, "src/tasks.js": TASKS });
  const { code, stderr } = await project.etask(`${command} ${name}`);
  expect(code).toBe(1);
  expect(stderr).toContain(`${kind.toUpperCase()}_NOT_FOUND`);
  expect(stderr).toContain(
    `src/tasks.js declares the ${kind} ${name}, but it is not stored. To store it, run: etask worker`,
  );
  expect((await project.etask(`${command} echo`)).stderr).not.toContain("declares");
});

test("recorded app: with --store, a plain input needs --allow-plain", async () => {
  await using project = await makeProject({ ...MANIFEST, "src/tasks.js": TASKS });
  await project.etask("enqueue echo --id a");
  project.start("worker");
  await project.etask("tasks wait a");
  const enqueue = 'enqueue echo --input "readable" --store embedded:own';
  const isStoredPlain = () => readFileSync(project.path("own/etask.mdb")).includes("readable");
  const refused = await project.etask(enqueue);
  expect(refused.code).toBe(2);
  expect(refused.stderr).toMatch(/workers of echo encrypt.*--app FILE.*--allow-plain/s);
  expect(await project.etask(`${enqueue} --app src/tasks.js`)).toMatchObject({ code: 0 });
  expect(isStoredPlain()).toBe(false);
  expect(await project.etask(`${enqueue} --allow-plain`)).toMatchObject({ code: 0, stderr: "" });
  expect(isStoredPlain()).toBe(true);
});

test("recorded app: with --store, an item of a digest needs --app", async () => {
  const tasks = `import { collected, createApp } from "etask";
    const join = collected({ name: "join" }, { key: () => "k", wait: "1h", size: 1 }, String);
    export const app = createApp({ store: "embedded:./own", tasks: [join] });`;
  await using project = await makeProject({ ...MANIFEST, "src/tasks.js": tasks });
  project.start("worker");
  const added = await project.etask("enqueue join --input 7 --id seven --wait");
  expect(added).toMatchObject({ code: 0, stdout: expect.stringContaining("7") });
  const refused = await project.etask("enqueue join --input 8 --store embedded:own");
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining("collects items") });
});

test("recorded app: with --store, an erasure is incomplete until it gets --app", async () => {
  const tasks = `import { defineTask } from "etask";
    export const remind = defineTask({ name: "remind", run() {}, tags: (tenant) => [tenant] });`;
  await using project = await makeProject({ ...MANIFEST, "src/tasks.js": tasks });
  await project.etask('enqueue remind --input "acme" --store embedded:own');
  const erase = "tasks erase acme --confirm acme --store embedded:own";
  const advice = expect.stringContaining("--app FILE");
  expect(await project.etask(erase)).toMatchObject({ code: 1, stdout: advice });
  const erased = await project.etask(`${erase} --app src/tasks.js`);
  expect(erased).toMatchObject({ code: 0, stdout: expect.stringContaining("1 task and") });
});
