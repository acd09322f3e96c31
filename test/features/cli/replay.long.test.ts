/** `etask tasks replay` */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { jsonLines, makeSandbox, type Sandbox } from "./command.ts";

const LIBRARY = new URL("../../../dist/index.js", import.meta.url).href;
const CLEAN = { code: 0, stdout: "Checked 2 workflows: none affected." };

/** Everything in this module would write, if another command loaded it. */
const MODULE = `
  import { writeFile } from "node:fs/promises";
  import { createApp, defineSchedule, defineTask } from "${LIBRARY}";
  const mail = defineTask({ name: "mail", limit: { running: 1 }, run: () => {} });
  const order = defineTask({
    name: "order",
    async run(_, ctx) {
      await mail.delay();
      if (process.env.IO) await writeFile("audit", "order");
      if (process.env.HANG) await new Promise(() => {});
      await ctx.step(process.env.STEP ?? "charge", () => process.exit(9));
      await ctx.sleep("wait", "1d");
    },
  });
  const schedules = [defineSchedule({ name: "digest", task: mail, every: "1h" })];
  export const app = await createApp({ tasks: [order, mail], schedules });
  await mail.delay();
  if (process.env.WORKER) await app.createWorker().start();`;

/** Leaves sleeping workflows in the store. */
async function fill({ store }: Sandbox, count = 2, io?: () => Promise<unknown>): Promise<void> {
  const order = defineTask({
    name: "order",
    async run(_: unknown, ctx) {
      await io?.();
      await ctx.step("charge", () => 1);
      await ctx.sleep("wait", "1d");
    },
  });
  await using app = await createApp({ store, tasks: [order], beat: false, logger: false });
  await app.tasks.enqueueMany(
    "order",
    Array.from({ length: count }, (_, n) => ({ id: `o-${n}` })),
  );
  await app.createWorker({ awake: 0, concurrency: 100 }).start();
  const asleep = async () =>
    (await app.tasks.list({ state: "scheduled", limit: count })).items.length;
  await expect.poll(asleep, { interval: 300 }).toBe(count);
}

async function replay(sandbox: Sandbox, env: Record<string, string> = {}, ...flags: string[]) {
  await writeFile(join(sandbox.directory, "app.mjs"), MODULE);
  return sandbox.etaskWith({ env }, "tasks", "replay", "--app", "app.mjs", ...flags);
}

test("tasks replay: reports groups, exits with 1, and leaves the store unchanged", async () => {
  await using sandbox = await makeSandbox();
  await fill(sandbox);
  const revision = () => sandbox.within(async (app) => (await app.tasks.list()).revision);
  const before = await revision();
  expect(await replay(sandbox)).toMatchObject({ ...CLEAN, stderr: "" });
  const renamed = await replay(sandbox, { STEP: "pay" });
  expect([renamed.code, ...renamed.stdout.split("\n")]).toEqual([
    1,
    "order: 2 workflows would diverge and pause",
    expect.stringMatching(/pay.*charge/),
    expect.stringMatching(/^ {2}o-\d, o-\d$/),
    "Checked 2 workflows: 2 affected.",
  ]);
  const hung = await replay(sandbox, { HANG: "1" }, "--timeout=50ms", "--prefix=o-1", "--json");
  expect(jsonLines(hung.stdout)).toMatchObject([{ groups: [{ problem: "hangs", ids: ["o-1"] }] }]);
  expect((await replay(sandbox, { WORKER: "1" })).stderr).toContain("A worker cannot start");
  expect(await revision()).toBe(before);
});

test("tasks replay: names the types that it could not fully check, and passes", async () => {
  await using sandbox = await makeSandbox();
  await fill(sandbox, 2, () => writeFile(join(sandbox.directory, "audit"), "order"));
  const { code, stdout } = await replay(sandbox, { IO: "1" });
  expect([code, ...stdout.split("\n")]).toEqual([
    0,
    "order: 2 workflows could not be fully checked",
    expect.stringContaining("Move that I/O into ctx.step"),
    CLEAN.stdout,
  ]);
});

test("tasks replay: prints its progress", async () => {
  await using sandbox = await makeSandbox();
  await fill(sandbox, 100);
  expect((await replay(sandbox)).stderr).toContain("Checked 100 workflows: none affected so far");
});

test("tasks replay: needs --app, and creates no store", async () => {
  await using sandbox = await makeSandbox();
  expect((await sandbox.etask("tasks", "replay")).stderr).toContain("Add: --app FILE");
  expect(await replay(sandbox)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("does not exist"),
  });
  expect(existsSync(join(sandbox.directory, "store"))).toBe(false);
});

test("tasks replay: without a configured store, fails unless the default one exists", async () => {
  await using sandbox = await makeSandbox();
  const folder = join(sandbox.directory, ".etask");
  const unset = { ETASK_STORE: "" };
  expect(await replay(sandbox, unset)).toMatchObject({
    code: 2,
    stdout: "",
    stderr: expect.stringMatching(/No store is configured.*Set ETASK_STORE/),
  });
  expect(existsSync(folder)).toBe(false);
  await fill({ ...sandbox, store: `embedded:${folder}` });
  expect(await replay(sandbox, unset)).toMatchObject({ ...CLEAN, stderr: "" });
});

test("tasks replay: a PostgreSQL role that may only select suffices", async () => {
  await using server = await startPostgres();
  await using sandbox = await makeSandbox(server.url);
  expect((await replay(sandbox)).stderr).toContain("There is no store in schema etask");
  await fill(sandbox);
  await server.sql(`create role reader login password 'secret';
    alter role reader set default_transaction_read_only = on`);
  const env = { ETASK_STORE: server.url.replace("admin@", "reader:secret@") };
  const [grants = ""] = /GRANT USAGE.*TO reader/.exec((await replay(sandbox, env)).stderr) ?? [];
  await server.sql(grants);
  // A reader that may write would take this enqueue in.
  await server.sql("select etask.enqueue('mail')");
  expect(await replay(sandbox, env)).toMatchObject({ ...CLEAN, stderr: "" });
});

test("tasks replay: an etcd role that may only read suffices; an unused namespace warns", async () => {
  await using server = await startEtcd({ line: "next", auth: true });
  for (const right of ["read", "readwrite"]) {
    await server.ctl("role", "add", right);
    await server.ctl("role", "grant-permission", right, "--prefix=true", right, "shop/");
    await server.ctl("user", "add", `${right}:secret`);
    await server.ctl("user", "grant-role", right, right);
  }
  const urlOf = (user: string) => `etcd://${user}:secret@127.0.0.1:${server.endpoint.port}/shop`;
  await using sandbox = await makeSandbox(urlOf("readwrite"));
  expect(await replay(sandbox)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("has never been used"),
  });
  await fill(sandbox);
  expect(await replay(sandbox, { ETASK_STORE: urlOf("read") })).toMatchObject(CLEAN);
});
