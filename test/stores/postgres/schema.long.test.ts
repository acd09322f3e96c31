/** Upgrades beside 0.3.0, test databases, and a schema that is shared. */
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { keyAbsent, put } from "../../../src/store/part.ts";
import { TABLES } from "../../../src/store/postgres/sql/tables.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { buildRelease } from "../../support/releases.ts";
import { backends, loseReplica, requireReplica, setupWarnings } from "./server-states.ts";
import { type Database, SETUPS } from "./setups.ts";
import { begin } from "./support.ts";

let old: typeof current;
beforeAll(async () => {
  old = await import(join(await buildRelease("0.3.0"), "dist/index.js"));
});

/** An app with a worker. */
async function open(store: string, { createApp, defineTask } = current) {
  const job = defineTask({ name: "job", run: (n: number) => n });
  const logger = setupWarnings();
  const app = await createApp({ store, tasks: [job], logger });
  await app.createWorker().start();
  const runs = async () => expect(await (await job.delay(7)).result()).toBe(7);
  return { app, job, runs, warnings: logger.all, [Symbol.asyncDispose]: () => app.close() };
}

/** Installs 0.3.0 as the administrator, and grants the role `shop` its use. */
async function installOldAsAdmin({ server }: Database): Promise<void> {
  await server.sql("alter default privileges revoke execute on routines from public", "shop");
  await (await old.openStore(server.url.replace(/postgres$/, "shop"))).close();
  const grants = `grant usage on schema etask to shop;
    grant select, insert, update, delete on all tables in schema etask to shop;
    grant execute on all routines in schema etask to shop`;
  await server.sql(grants, "shop");
}

describe.each(SETUPS)("$name", (setup) => {
  test("an upgrade waits for no transaction, and 0.3.0 runs and restarts beside it", async () => {
    await using db = await setup.start();
    await using before = await open(db.url, old);
    await using tx = await begin(db.url);
    const deposited = await before.job.delay(1, { tx });
    await using upgraded = await open(db.url);
    expect(await db.server.sql("select etask.functions_version() v", "shop")).toEqual([{ v: 9 }]);
    await tx.query("COMMIT");
    expect(await deposited.result()).toBe(1);
    await Promise.all([before.runs(), upgraded.runs()]);
    await Promise.all([before.app.close(), upgraded.app.close()]);
    await using restarted = await open(db.url, old);
    await restarted.runs();
    expect(upgraded.warnings).toEqual([]);
  });

  test("a role that may not upgrade keeps working, and the printed SQL upgrades", async () => {
    await using db = await setup.start();
    await installOldAsAdmin(db);
    await using shop = await open(db.url);
    await using tx = await begin(db.url);
    const deposited = await shop.job.delay(1, { tx, id: "a" });
    await tx.query("COMMIT");
    expect(await deposited.result()).toBe(1);
    expect(shop.warnings).toEqual([expect.stringMatching(/lose tasks.*etask postgres sql/)]);
    await using sandbox = await makeSandbox(db.url);
    expect((await sandbox.etask("doctor")).stdout).toContain("need an upgrade");
    const { stdout } = await sandbox.etask("postgres", "sql", "--schema", "etask");
    await db.server.sql(stdout + stdout, "shop");
    await shop.runs();
    await shop.app.close();
    await using restarted = await open(db.url);
    await restarted.runs();
    expect(restarted.warnings).toEqual([]);
    const rights = `select distinct proowner, proacl::text from pg_proc
      where pronamespace = 'etask'::regnamespace and provolatile <> 'i'
        and proname not in ('task', 'task_steps')`;
    expect(await db.server.sql(rights, "shop")).toHaveLength(1);
  });

  test("without the upgrade, a cancelled wait confirms nothing either", async () => {
    await using db = await setup.start();
    await installOldAsAdmin(db);
    await using store = await openDriverAt(db.url);
    await loseReplica(db.server);
    const part = { guards: [keyAbsent("a")], writes: [put("a", Buffer.from("1"))] };
    const waits = "wait_event = 'SyncRep' and query not like '%tend%'";
    for (const _copy of ["first", "resent"]) {
      const outcome = store.commit([part]).catch((error) => error);
      await expect.poll(() => backends(db.server, waits, "pg_cancel_backend(pid)")).toHaveLength(1);
      expect(await outcome).toMatchObject({ code: "STORE_UNAVAILABLE", applied: "unknown" });
    }
    await requireReplica(db.server, "");
  });

  test("a dump without data, and truncated tables, are an empty store", async () => {
    await using db = await setup.start();
    const file = join(db.server.directory, "structure.sql");
    await (await old.openStore(db.url)).close();
    await db.server.run("pg_dump", "--schema-only", `--file=${file}`, "shop");
    await db.server.sql("drop schema etask cascade", "shop");
    await db.server.run("psql", "-X", "-f", file, "shop");
    const job = current.defineTask({ name: "job", run: (n: number) => n });
    // Without ticks, with which TRUNCATE could deadlock.
    await using store = await current.openStore(db.url, { tend: false });
    await using app = await current.createApp({ store, tasks: [job], logger: false });
    const truncate = `truncate ${TABLES.map((table) => `etask.${table}`)}`;
    for (let round = 0; round < 2; round += 1) {
      expect((await app.tasks.list()).items).toEqual([]);
      expect((await job.delay(1, { id: "a" })).created).toBe(true);
      await db.server.sql(truncate, "shop");
    }
    await app.close();
    await using reopened = await open(db.url);
    await reopened.runs();
    await reopened.app.close();
    await db.server.sql("truncate etask.etask_store", "shop");
    await expect(current.openStore(`${db.url}?connect_timeout=3`)).rejects.toThrow("incomplete");
  });

  test("beside the application's tables it works, with a warning", async () => {
    await using db = await setup.start();
    await db.server.sql("create schema orders authorization shop create table items ()", "shop");
    await using shop = await open(`${db.url}?schema=orders`);
    await shop.runs();
    expect(shop.warnings).toEqual([expect.stringMatching(/other tables \(items\).*schema=etask/)]);
    await using sandbox = await makeSandbox(`${db.url}?schema=orders`);
    expect((await sandbox.etask("doctor")).stdout).toMatch(/warning +postgres +schema orders also/);
  });
});
