/** Installing, and what is refused. */
import { chmod, copyFile } from "node:fs/promises";
import { join } from "node:path";
import { inspect } from "node:util";
import { expect, test } from "vitest";
import { openStore } from "../../../src/index.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { CERTIFICATES, STRANGERS } from "../../support/certificates.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { handOver, startPostgres } from "../../support/postgres-server.ts";
import { loseReplica } from "./server-states.ts";
import { begin, putText } from "./support.ts";

const PASSWORD = "s3cr@t/pw";
const server = postgresForFile();

/** Creates a role without rights; returns its URL. */
async function roleUrl(role: string, password = PASSWORD): Promise<string> {
  await server().sql(`create role ${role} login password '${PASSWORD}'`);
  return server().url.replace("admin@", `${role}:${encodeURIComponent(password)}@`);
}

async function refusalOf(url: string) {
  const error = await openStore(url).then(
    (store) => store.close(),
    (thrown) => thrown,
  );
  expect(inspect(error, { depth: 9, showHidden: true })).not.toMatch(/s3cr/);
  return `${error?.code}: ${error?.message}`;
}

const schemas = (name: string) =>
  server().sql(`select from pg_namespace where nspname = '${name}'`);

test("install: many processes at once make one store, in its own schema", async () => {
  const url = `${server().url}?schema=together`;
  const stores = await Promise.all(Array.from({ length: 12 }, () => openStore(url)));
  const revisions = await Promise.all(stores.map((store, n) => putText(store, `k${n}`)));
  expect(Math.max(...revisions) - Math.min(...revisions)).toBe(11);
  await Promise.all(stores.map((store) => store.close()));
  await using apart = await openStore(newStoreIn(server().url));
  expect(await apart.get("k0")).toBeUndefined();
  expect(await server().sql("select from pg_tables where schemaname = 'public'")).toEqual([]);
});

test("install: a role that may not create tables uses the printed SQL", async () => {
  const url = `${await roleUrl("shop")}?schema=printed`;
  expect(await refusalOf(url)).toMatch(
    /^STORE_DENIED: The role shop may not create.*etask postgres sql --schema printed --role shop$/,
  );
  expect(await schemas("printed")).toEqual([]);
  await using sandbox = await makeSandbox(url);
  const { stdout } = await sandbox.etask("postgres", "sql", "--role", "shop");
  await server().sql(stdout);
  await using store = await openStore(url);
  await putText(store, "a");
  await using tx = await begin(url);
  const deposit = { key: "b", value: Buffer.from("1"), others: [], refusedKey: "refused/b" };
  await store.inbox?.put(tx, [deposit]);
  await tx.query("COMMIT");
  expect(await store.get("b")).toBeDefined();
  await server().sql("revoke delete on printed.log from shop");
  expect(await refusalOf(url)).toMatch(/^STORE_DENIED: .*may not use.*lacks DELETE on log.*GRANT/);
  await server().sql("revoke usage on schema printed from shop");
  expect(await refusalOf(url)).toMatch(
    /^STORE_DENIED: .*may not use.*permission denied for schema/,
  );
  expect((await sandbox.etask("postgres", "sql", "--role", 'x"; drop')).stderr).toContain(
    "--role must",
  );
});

test("install: the owner of an empty schema needs no right on the database", async () => {
  const url = `${await roleUrl("owner")}?schema=owned`;
  await server().sql("create schema owned authorization owner");
  await using store = await openStore(url);
  expect(await putText(store, "a")).toBeGreaterThan(0);
});

test("install: a schema with other tables is left as it was", async () => {
  await server().sql("create schema shared; create table shared.leases (flat text)");
  expect(await refusalOf(`${server().url}?schema=shared`)).toMatch(/^STORE_REFUSED: .*of its own/);
  expect(await server().sql("select from pg_tables where schemaname = 'shared'")).toHaveLength(1);
});

test("install: a function of somebody else is never replaced", async () => {
  await server().sql(`create schema theirs;
    create function theirs.server() returns text language sql as $$ select 'mine' $$`);
  expect(await refusalOf(`${server().url}?schema=theirs`)).toMatch(/^STORE_REFUSED: .*"server"/);
  expect(await server().sql("select theirs.server()")).toEqual([{ server: "mine" }]);
});

test("refused: a wrong or missing password, and a missing database", async () => {
  const wrong = await roleUrl("typo", "s3cr-wrong");
  expect(await refusalOf(wrong)).toMatch(/^STORE_DENIED: .*password authentication failed/);
  expect(await refusalOf(wrong.replace(/typo:.*@/, "typo@"))).toMatch(/^STORE_DENIED: .*password/);
  expect(await refusalOf(`${server().url}_x`)).toMatch(/^STORE_REFUSED: .*"postgres_x" does not/);
  await using sandbox = await makeSandbox(wrong);
  const { code, stdout, stderr } = await sandbox.etask("doctor");
  expect([code, stdout + stderr]).toEqual([3, expect.not.stringContaining("s3cr")]);
});

test("refused: tables of a newer etask", async () => {
  const url = `${server().url}?schema=newer`;
  await (await openStore(url)).close();
  await server().sql("update newer.etask_store set version = 2");
  expect(await refusalOf(url)).toMatch(/^STORE_REFUSED: .*have version 2.*Upgrade etask/);
});

test("refused: a read-only replica, with and without tables", async () => {
  await (await openStore(server().url)).close();
  await using replica = await server().copy({ follows: true });
  await replica.start();
  const impatient = `${replica.url}?connect_timeout=2`;
  for (const url of [impatient, newStoreIn(impatient)]) {
    expect(await refusalOf(url)).toMatch(/^STORE_REFUSED: .*read-only.*address of the primary/);
  }
  await expect.poll(() => server().sql("select from pg_stat_replication")).toHaveLength(1);
  await using sandbox = await makeSandbox(server().url);
  expect((await sandbox.etask("doctor")).stdout).toMatch(
    /warning +postgres +replication is asynchr/,
  );
});

test("a locked table is not reported as a server that cannot be reached", async () => {
  const url = `${server().url}?schema=locked`;
  await (await openStore(url)).close();
  await using locker = await begin(url);
  await locker.query("lock table locked.etask_store");
  expect(await refusalOf(`${url}&connect_timeout=2`)).toMatch(/^STORE_UNAVAILABLE: .*lock timeout/);
});

test("TLS: the server is verified", async () => {
  await using secure = await startPostgres();
  for (const [name, from] of [
    ["server.crt", CERTIFICATES.serverCert],
    ["server.key", CERTIFICATES.serverKey],
  ] as const) {
    await copyFile(from, join(secure.data, name));
    await chmod(join(secure.data, name), 0o600);
    await handOver(join(secure.data, name));
  }
  await secure.crash();
  await secure.start({ ssl: "on" });
  const url = (ca: string) =>
    `${secure.url}?sslmode=verify-full&sslrootcert=${encodeURIComponent(ca)}`;
  await using store = await openStore(url(CERTIFICATES.ca));
  await putText(store, "a");
  const ours = "select distinct ssl from pg_stat_ssl join pg_stat_activity using (pid)";
  expect(await secure.sql(`${ours} where application_name = 'etask'`)).toEqual([{ ssl: true }]);
  expect(await refusalOf(url(STRANGERS.ca))).toMatch(/^STORE_DENIED: .*certificate.*sslrootcert/);
  expect(await refusalOf(url("/no/such.crt"))).toMatch(/^STORE_DENIED: .*no\/such\.crt/);
  expect(await refusalOf(`${server().url}?sslmode=verify-full`)).toMatch(/^STORE_DENIED: .*SSL/);
});

test("a server without room for more connections serves on those that it has", async () => {
  const url = `${await roleUrl("narrow")}?schema=narrow`;
  await server().sql(
    "alter role narrow connection limit 1; create schema narrow authorization narrow",
  );
  await using store = await openStore(url);
  const writer = async (n: number) => {
    for (let iteration = 0; iteration < 30; iteration += 1)
      await Promise.all([putText(store, `k${n}`), store.get("k0")]);
  };
  await Promise.all([0, 1, 2, 3].map(writer));
  expect(await store.get("k3")).toMatchObject({ version: 30 });
});

test("doctor: names the transaction that keeps the tables from being vacuumed", async () => {
  const url = newStoreIn(server().url);
  await using sandbox = await makeSandbox(url);
  expect((await sandbox.etask("doctor")).stdout).not.toContain("has been open");
  await using report = await begin(url, "ISOLATION LEVEL REPEATABLE READ");
  const [{ pid }] = (await report.query("select pg_backend_pid() as pid")).rows;
  await server().sql(`do $$ begin for n in 1..100000 loop
    perform pg_current_xact_id(); commit; end loop; end $$`);
  const { stdout } = await sandbox.etask("doctor");
  expect(stdout).toMatch(/ok +postgres +PostgreSQL \d+/);
  expect(stdout).toContain(`SELECT pg_terminate_backend(${pid})`);
});

test("doctor: names a lock and a missing replica that block the store", async () => {
  await using own = await startPostgres();
  await (await openStore(own.url)).close();
  await using locker = await begin(own.url);
  await locker.query("lock table etask.log");
  const [{ pid }] = (await locker.query("select pg_backend_pid() as pid")).rows;
  await loseReplica(own);
  const longWaits = `select from pg_stat_activity
    where wait_event = 'SyncRep' and query_start < now() - interval '3 s'`;
  await expect.poll(() => own.sql(longWaits), { interval: 500 }).not.toEqual([]);
  await using sandbox = await makeSandbox(`${own.url}?connect_timeout=4`);
  const { stdout } = await sandbox.etask("doctor");
  expect(stdout).toContain(`process ${pid} locks a table`);
  expect(stdout).toContain("the synchronous replica does not answer");
});
