import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { createApp, defineTask } from "../../../src/index.ts";
import { jsonLines, makeSandbox } from "../../features/cli/command.ts";
import { SETUPS } from "../../stores/postgres/setups.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { openFolder, Program } from "../../support/program.ts";
import { textOf } from "../tidy/files.ts";
import { expectDemo, expectFleet } from "./stories.ts";

failOnMistakes();

const server = postgresForFile();

/** Runs Node with nothing but the variable to tell it the store. */
function startOn(store: string, ...args: string[]): Program {
  return new Program(args, { ETASK_STORE: store });
}

/** Fails unless `count` tasks or more were created in the store, and all are removed again. */
async function expectUsedAndEmpty(store: string, count: number): Promise<void> {
  const schema = new URL(store).searchParams.get("schema");
  const isSpec = "encode(key, 'escape') like 'task/%#spec'";
  const [found] = await server().sql(`select
    (select count(*)::int from ${schema}.log, unnest(written) where ${isSpec} and value is null)
      as removed,
    (select count(*)::int from ${schema}.entries where ${isSpec}) as remaining`);
  expect(found?.removed).toBeGreaterThanOrEqual(count);
  expect(found?.remaining).toBe(0);
}

test("README: its program runs on PostgreSQL, until its workflow sleeps", async () => {
  const [, text = ""] = /```ts\n(\/\/ welcome\.ts.+?)```/s.exec(textOf("README.md")) ?? [];
  const store = newStoreIn(server().url);
  await using folder = await openFolder();
  await mkdir(join(folder.path, "node_modules"));
  await symlink(ROOT, join(folder.path, "node_modules", "etask"));
  await writeFile(join(folder.path, "welcome.mts"), text);
  await using program = startOn(store, join(folder.path, "welcome.mts"));
  await program.line(/^Hello, new-user$/);
  await using app = await createApp({ store, beat: false });
  await expect
    .poll(async () => (await app.tasks.list()).items)
    .toMatchObject([{ name: "welcome", asleep: true }]);
  program.signal("SIGTERM");
  expect(await program.ended, program.text).toBe(0);
});

test("first program: it runs on PostgreSQL, and the dashboard shows that store", async () => {
  await using sandbox = await makeSandbox(newStoreIn(server().url));
  await using program = startOn(sandbox.store, "examples/first-program.ts");
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toContain("Hello, world!");
  await sandbox.within(async ({ tasks }) => {
    const { items } = await tasks.list();
    expect(items).toMatchObject([{ name: "greet", state: "succeeded", result: "Hello, world!" }]);
    await tasks.enqueue("greet", { name: "nobody" });
  });
  const dashboard = sandbox.start("dashboard", "--port", "0", "--no-auth", "--json");
  const [{ url } = {}] = jsonLines(await dashboard.line("stdout", (it) => it.includes("http://")));
  const overview = await fetch(new URL("api/overview", String(url)));
  expect(await overview.json()).toMatchObject({ waiting: 1, running: 0, failed: 0 });
  dashboard.signal("SIGTERM");
  expect(await dashboard.ended).toMatchObject({ code: 0, stderr: "" });
});

test("doctor: it finds nothing wrong with a store on PostgreSQL, nor does its selftest", async () => {
  await using sandbox = await makeSandbox(newStoreIn(server().url));
  await using app = await createApp({
    store: sandbox.store,
    tasks: [defineTask({ name: "idle", run() {} })],
  });
  await using worker = app.createWorker();
  await worker.start();
  const doctor = async (...args: string[]) => {
    const { code, stdout, stderr } = await sandbox.etaskWith({}, "doctor", "--json", ...args);
    expect(jsonLines(stdout).filter(({ level }) => level !== "ok")).toEqual([]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    return stdout;
  };
  expect(await doctor()).toContain("PostgreSQL");
  expect(await doctor("--selftest")).toMatch(/all \d+ cases passed; test data removed/);
});

test("demo: it does the same on PostgreSQL, and leaves no task there", async () => {
  const store = newStoreIn(server().url);
  await using demo = startOn(store, "scripts/demo.mjs");
  await expectDemo(demo);
  await expectUsedAndEmpty(store, 46);
});

test.each(SETUPS.filter(({ isPooled }) => isPooled))(
  "demo: it runs with Prisma's URL on $name",
  async (setup) => {
    await using db = await setup.start();
    const store = `${db.url}?schema=public&pgbouncer=true&connection_limit=1`;
    await using demo = startOn(store, "scripts/demo.mjs");
    await expectDemo(demo);
    const schemas = "select distinct schemaname from pg_tables where tableowner = 'shop'";
    expect(await db.server.sql(schemas, "shop")).toEqual([{ schemaname: "etask" }]);
  },
);

test("fleet: it does the same on PostgreSQL, and leaves no task there", async () => {
  const store = newStoreIn(server().url);
  await using run = startOn(store, "examples/fleet/run.ts");
  await expectFleet(run);
  await expectUsedAndEmpty(store, 500);
});

test("workflow: the order goes on although its workers are killed, on PostgreSQL too", async () => {
  const store = newStoreIn(server().url);
  await using run = startOn(store, "examples/workflow/run.ts");
  expect(await run.ended, run.text).toBe(0);
  expect(run.lines).toContain("  ship       done, in attempt 2");
  await using app = await createApp({ store, beat: false });
  expect((await app.tasks.list({ name: "order" })).items).toMatchObject([{ state: "succeeded" }]);
});
