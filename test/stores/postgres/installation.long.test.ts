/** Renamed and half restored schemas, who may change tasks, and a pooler that passes for direct. */
import { execFile } from "node:child_process";
import { createServer, connect as dial } from "node:net";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { beforeAll, describe, expect, test } from "vitest";
import { findPostgres } from "../../../scripts/postgres.mjs";
import * as current from "../../../src/index.ts";
import { installSql } from "../../../src/store/postgres/sql/install.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { readPages } from "../../repo/docs/pages.ts";
import { useSecondLayout } from "../../support/first-layout.ts";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { buildRelease } from "../../support/releases.ts";
import { setupWarnings } from "./server-states.ts";
import { type Database, SETUPS } from "./setups.ts";
import { begin, connect, putText } from "./support.ts";

const CALLS = [
  "enqueue('job')",
  "signal('a', 'go')",
  "cancel('a')",
  `signal_or_start('job', '1', 'go', '1', '{"id": "b"}')`,
];
const REPORTS = "create role reports; grant usage on schema etask to reports";
const FUNCTIONS = "etask.enqueue, etask.signal, etask.signal_or_start, etask.cancel";

let old: typeof current;
beforeAll(async () => {
  old = await import(join(await buildRelease("0.4.0"), "dist/index.js"));
});

/** Opens the store, enqueues tasks with these ids, and returns the warnings. */
async function enqueue(store: string, ids: string[] = [], { createApp } = current) {
  const logger = setupWarnings();
  await using app = await createApp({ store, logger });
  for (const id of ids) await app.tasks.enqueue("job", 1, { id, tags: ["tenant"] });
  return logger.all;
}

async function idsIn({ server }: Database, from: string) {
  return (await server.sql(`select id from ${from} order by 1`, "shop")).map(({ id }) => id);
}

async function doctor(store: string): Promise<string> {
  await using sandbox = await makeSandbox(store);
  return (await sandbox.etask("doctor")).stdout;
}

/** Dumps the whole database. The result restores it with the manual's commands. */
async function backUp({ server }: Database) {
  await server.run("pg_dump", "--format=custom", "--file=shop.dump", "shop");
  const page = readPages().find(({ path }) => path.endsWith("operating/postgres.md"));
  const recipe = page?.blocks.find(({ text }) => text.includes("pg_restore"))?.text ?? "false";
  const { file, options } = findPostgres("pg_restore", server.version);
  const PATH = `${dirname(file)}:${process.env.PATH}`;
  const env = { ...options.env, PATH, ADMIN_URL: server.url.replace(/postgres$/, "shop") };
  const sh = (script: string) =>
    promisify(execFile)("sh", ["-c", script], { ...options, env, cwd: server.directory });
  return (flags = "") => sh(recipe.replace("--use-list", `${flags} --use-list`));
}

describe.each(SETUPS.filter(({ isPooled }) => !isPooled))("$name", (setup) => {
  test.each(["0.4.0", "this release"])("a renamed schema of %s is mended", async (release) => {
    await using db = await setup.start();
    const sql = (text: string) => db.server.sql(text, "shop");
    const installer = release === "0.4.0" ? old : current;
    // 0.4.0 uses the store below, and does not read the layout of a new one.
    const store = await installer.openStore(db.url);
    await useSecondLayout(store).finally(() => store.close());
    await enqueue(db.url, ["a"], installer);
    await sql(`${REPORTS}; grant select on etask.tasks to reports; create table orders (id int)`);
    const restore = await backUp(db);
    await enqueue(db.url, ["b"], installer);
    await sql("insert into orders values (1)");
    await restore();
    await enqueue(db.url, ["live"]);
    expect(await idsIn(db, "orders")).toEqual([1]);
    expect(await sql("set role reports; select from etask.tasks")).toHaveLength(2);

    const renamed = `${db.url}?schema=etask_old`;
    const refusal = /was renamed.*etask postgres sql --schema etask_old/;
    await expect(enqueue(renamed)).rejects.toThrow(refusal);
    expect(await doctor(renamed)).toMatch(refusal);
    if (installer === current) {
      expect(await idsIn(db, "etask_old.task('b')")).toEqual(["b"]);
      for (const call of CALLS) {
        await expect(sql(`select etask_old.${call}`)).rejects.toMatchObject({ code: "55000" });
      }
    }

    await sql(installSql("etask_old"));
    // An upgrade drops nothing, so it leaves `publish_alone`, which nothing calls.
    const naming = `select proname from pg_proc where pronamespace = 'etask_old'::regnamespace
      and proname <> 'publish_alone'
      and pg_get_functiondef(oid) ~ '"etask"|\\metask\\.(etask''|tasks|steps|request\\()'`;
    expect(await sql(naming)).toEqual([]);
    expect(await enqueue(renamed, ["c"], old)).toEqual([]);
    expect(await idsIn(db, "etask_old.tasks")).toEqual(["a", "b", "c"]);
    await using app = await current.createApp({ store: renamed, logger: false });
    expect(await app.erase({ tag: "tenant" })).toMatchObject({ complete: true });
    await using tx = await begin(db.url);
    await app.tasks.enqueue("job", 1, { id: "d", tx });
    await tx.query("select etask_old.enqueue('job'); commit");
    expect(await idsIn(db, "etask_old.tasks")).toContain("d");
    expect(await idsIn(db, "etask.tasks")).toEqual(["a", "live"]);
    expect(await sql("select from etask.requests")).toEqual([]);
  });

  test("a restore that fails changes nothing, and one works without a schema", async () => {
    await using db = await setup.start();
    const sql = (text: string) => db.server.sql(text, "shop");
    await enqueue(db.url, ["a"]);
    await sql(REPORTS);
    const restore = await backUp(db);
    await enqueue(db.url, ["b"]);
    await sql("drop owned by reports; drop role reports");
    await expect(restore()).rejects.toThrow('role "reports" does not exist');
    expect(await idsIn(db, "etask.tasks")).toEqual(["a", "b"]);
    await sql("drop schema etask cascade");
    await restore("--no-owner --no-acl");
    await expect(enqueue(db.url)).rejects.toThrow(/change and delete every task.*etask\.tasks/);
    await sql(installSql("etask", "shop"));
    await enqueue(db.url, ["c"]);
    expect(await idsIn(db, "etask.tasks")).toEqual(["a", "c"]);
  });

  test("a restored step commits once, and fails only if its result was erased", async () => {
    await using db = await setup.start();
    const sql = (text: string) => db.server.sql(text, "shop");
    await sql("set role shop; create table orders (id serial)");
    const order = (tx: pg.ClientBase) => tx.query("insert into orders default values");
    const finish = async (id: string) => {
      const pool = new pg.Pool({ connectionString: db.url }).on("error", () => {});
      const run = (_: number, ctx: current.TaskContext) =>
        ctx.transaction("order", pool, (tx) => order(tx).then(() => "ordered"));
      const tasks = [current.defineTask({ name: "job", run })];
      await using app = await current.createApp({ store: db.url, tasks, logger: false });
      await app.createWorker().start();
      return await app.tasks
        .handle(id)
        .result()
        .catch(String)
        .finally(() => pool.end());
    };
    await enqueue(db.url, ["a"]);
    const restore = await backUp(db);
    await finish("a");
    await restore();
    await sql(installSql("etask_old"));
    await using copy = await current.createApp({
      store: `${db.url}?schema=etask_old`,
      logger: false,
    });
    const { sql: statements = [] } = await copy.erase({ tag: "tenant" });
    await copy.close();
    expect(await finish("a")).toBe("ordered");
    await sql(statements.join(""));
    await sql("alter schema etask_old rename to older");
    await restore();
    expect(await finish("a")).toContain("its result was erased");
    expect(await idsIn(db, "orders")).toEqual([1]);
  });

  test("a running process stops when a renamed schema takes the place of its own", async () => {
    await using db = await setup.start();
    await enqueue(db.url, ["a"]);
    await using store = await openDriverAt(`${db.url}?schema=etask_old`);
    const swap = `alter schema etask_old rename to gone; alter schema etask rename to etask_old;
      set role shop; ${installSql("etask")}`;
    await db.server.sql(swap, "shop");
    await expect.poll(() => store.get("k").catch(String)).toMatch("was renamed");
    await expect(putText(store, "k")).rejects.toMatchObject({ applied: "no" });
    await db.server.sql(installSql("etask_old"), "shop");
    // The other schema has another history.
    await expect(putText(store, "k")).rejects.toThrow("has lost writes");
    await putText(store, "k");
    const written = (s: string) =>
      db.server.sql(`select from ${s}.entries where key = 'k'`, "shop");
    expect([await written("etask"), await written("etask_old")]).toEqual([[], [{}]]);
  });

  test("erase and tx notice such a schema at once", async () => {
    await using db = await setup.start();
    await enqueue(db.url);
    const open = () => current.createApp({ store: `${db.url}?schema=etask_old`, logger: false });
    await using eraser = await open();
    await using producer = await open();
    await db.server.sql(
      "drop schema etask_old cascade; alter schema etask rename to etask_old",
      "shop",
    );
    await enqueue(db.url, ["live"]);
    await expect(eraser.erase({ tag: "tenant" })).rejects.toThrow("was renamed");
    await using tx = await begin(db.url);
    await expect(producer.tasks.enqueue("job", 1, { tx })).rejects.toThrow("was renamed");
    await tx.query("commit");
    expect(await idsIn(db, "etask.tasks")).toEqual(["live"]);
  });

  test("pg_restore --clean replaces the schema, and it can be dropped", async () => {
    await using db = await setup.start();
    await enqueue(db.url, ["a"]);
    await backUp(db);
    await enqueue(db.url, ["b"]);
    await db.server.run("pg_restore", "--clean", "--exit-on-error", "--dbname=shop", "shop.dump");
    expect(await enqueue(db.url, ["c"])).toEqual([]);
    expect(await idsIn(db, "etask.tasks")).toEqual(["a", "c"]);
    await db.server.sql("drop schema etask cascade", "shop");
    expect(await enqueue(db.url, ["d"])).toEqual([]);
  });

  test("lost functions are created again, or named with the command", async () => {
    await using db = await setup.start();
    const sql = (text: string) => db.server.sql(text, "shop");
    await enqueue(db.url);
    for (const name of ["lock", "cancel", "task"]) {
      await sql(`drop function etask.${name}`);
      expect(await enqueue(db.url, [name])).toEqual([]);
      await sql(`select 'etask.${name}'::regproc`);
    }
    await sql("alter table etask.leases drop constraint leases_pkey");
    expect(await enqueue(db.url)).toEqual([expect.stringContaining("no indexes (leases)")]);
    await sql(`reassign owned by shop to admin; ${installSql("etask", "shop")}`);
    await sql("drop function etask.lease");
    await expect(enqueue(db.url)).rejects.toThrow(/lost SQL functions.*etask postgres sql/);
  });

  test("a grant to PUBLIC lets nobody change tasks, and other grants keep working", async () => {
    await using db = await setup.start();
    const sql = (text: string) => db.server.sql(text, "shop");
    await enqueue(db.url, [], old);
    await sql(`${REPORTS}; create role front; create role clerk in role front;
      grant usage on schema etask to front; grant execute on function etask.enqueue to front;
      grant execute on function ${FUNCTIONS} to public`);
    const grants = "select proname, proacl::text from pg_proc where prosecdef order by 1";
    const before = await sql(grants);
    await sql("alter function etask.cancel owner to admin");
    expect(await doctor(db.url)).toMatch(/by superusers, PUBLIC \(cancel.*warning.*PUBLIC may/s);
    await sql("alter function etask.cancel owner to shop");
    expect(await enqueue(db.url)).toEqual([]);
    expect(await sql(grants)).toEqual(before);
    await enqueue(db.url, [], old);
    for (const call of CALLS) {
      for (const as of ["role", "session authorization"]) {
        const refused = sql(`set ${as} reports; select etask.${call}`);
        await expect(refused).rejects.toMatchObject({ code: "42501" });
      }
      await sql(`set role shop; select etask.${call}`);
    }
    await sql("set role clerk; select etask.enqueue('job')");
    await expect(sql("set role clerk; select etask.cancel('a')")).rejects.toThrow("PUBLIC");
    const replace = `set role clerk; select etask.enqueue('job', null,
      '{"unique": {"key": "k", "replace": true}}')`;
    await expect(sql(replace)).rejects.toThrow("permission denied for unique.replace");
    await sql("grant execute on function etask.cancel to front");
    await sql(replace);
    await sql("revoke execute on function etask.cancel from front");
    expect(await doctor(db.url)).toContain("superusers, clerk (enqueue), front (enqueue), shop\n");
    await sql(`revoke execute on function ${FUNCTIONS} from public;
      create function own() returns text language sql security definer return etask.cancel('a');
      set role reports; select own()`);
  });

  test("default privileges give new functions only to roles that may write", async () => {
    await using db = await setup.start();
    const sql = (text: string) => db.server.sql(text, "shop");
    const defaults = "alter default privileges for role shop";
    await sql(`create role reports; create role writer login password 'secret';
      ${defaults} revoke execute on functions from public;
      ${defaults} grant execute on functions to reports, writer;
      ${defaults} grant usage on schemas to reports, writer;
      ${defaults} grant all on tables to writer`);
    await enqueue(db.url);
    expect(await sql("select proname from pg_proc where proacl::text ~ 'reports'")).toEqual([]);
    await enqueue(db.url.replace("//shop", "//writer"), ["a"]);
    for (const call of CALLS) {
      await expect(sql(`set role reports; select etask.${call}`)).rejects.toThrow("denied");
      await sql(`set role writer; select etask.${call}`);
    }
  });
});

/** A relay that announces `pid` as the backend of each connection, as a pooler may by chance. */
async function announcing(url: string, pid: number) {
  const keyData = Buffer.from([75, 0, 0, 0, 12]);
  const { port } = new URL(url);
  const relay = createServer((near) => {
    const far = near.pipe(dial(Number(port), "127.0.0.1"));
    let isAnnounced = false;
    far.on("data", (data: Buffer) => {
      const at = isAnnounced ? -1 : data.indexOf(keyData);
      if (at >= 0) data.writeInt32BE(pid, at + keyData.length);
      isAnnounced ||= at >= 0;
      near.write(data);
    });
    near.on("error", () => {}).on("close", () => far.destroy());
    far.on("error", () => {}).on("close", () => near.destroy());
  });
  await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
  const own = Object(relay.address()).port;
  return { url: url.replace(`:${port}`, `:${own}`), [Symbol.dispose]: () => void relay.close() };
}

describe.each(SETUPS.filter(({ isPooled }) => isPooled))("$name", (setup) => {
  test("a missing prepared statement loses no commit, and the settings are reset", async () => {
    await using db = await setup.start();
    await using other = await connect(db.url);
    const { pid } = (await other.query("select pg_backend_pid() as pid")).rows[0];
    using relay = await announcing(db.url, pid);
    await using store = await openDriverAt(relay.url);
    await putText(store, "a");
    const lockTimeout = async () => {
      const query = "select pg_backend_pid() as pid, current_setting('lock_timeout') as ms";
      return (await other.query(query)).rows[0];
    };
    await other.query("begin");
    expect(await lockTimeout()).toEqual({ pid, ms: "2500ms" });
    await putText(store, "a");
    await putText(store, "a");
    expect(await store.get("a")).toMatchObject({ version: 3 });
    await other.query("commit");
    await expect.poll(() => store.get("a").then(lockTimeout)).toEqual({ pid, ms: "0" });
  });
});
