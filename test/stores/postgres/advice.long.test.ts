/** Carries out the advice about a PostgreSQL server; see `test/features/advice/`. */
import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { OPERATING_STEPS } from "../../../src/broker/why/operating-steps.ts";
import { outageFindings } from "../../../src/diagnosis/diagnose.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { postgresProblems } from "../../../src/diagnosis/postgres.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { reportPostgres } from "../../../src/store/postgres/report.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { expectStep } from "../../features/advice/operating-step-kit.ts";
import { HANG_MS } from "../../support/hang.ts";
import { type PostgresServer, startPostgres } from "../../support/postgres-server.ts";
import { loseReplica } from "./server-states.ts";
import { begin, connect, putText, runAdvisedSql } from "./support.ts";

const SOON = { timeout: HANG_MS, interval: 100 };

async function reportOf({ url }: PostgresServer) {
  const location = parseStoreUrl(url);
  if (location.driver !== "postgres") throw new Error(`${url} is not PostgreSQL.`);
  return reportPostgres(location);
}

/** The problems of the server whose keys start like this. */
async function problems(server: PostgresServer, key: string): Promise<Finding[]> {
  return postgresProblems(await reportOf(server)).filter((each) => each.key?.startsWith(key));
}

test("advice: a role that has lost the schema", async () => {
  await using server = await startPostgres();
  await server.sql("create role shop login password 'pw'");
  await server.sql("create database shop owner shop");
  await using store = await openStore(`postgres://shop:pw@127.0.0.1:${server.port}/shop`);
  await putText(store, "a");
  await server.sql("revoke usage on schema etask from shop", "shop");
  const thrown = await putText(store, "b").catch((error) => error);
  const [finding] = await outageFindings(store, systemClock, thrown);
  expect(expectStep(finding, OPERATING_STEPS.restoreAccess()).headline).toContain("denied");
  await server.sql("grant usage on schema etask to shop", "shop");
  await putText(store, "b");
  expect(await store.get("a")).toBeDefined();
});

test("advice: a forgotten transaction that holds a lock", async () => {
  await using server = await startPostgres();
  await using store = await openStore(server.url);
  await server.sql("create table stock (count int)");
  await using migration = await begin(server.url);
  await migration.query("insert into stock values (1); lock table stock");
  await using handler = await connect(server.url);
  const reading = handler.query("select * from stock");
  await expect.poll(async () => (await reportOf(server)).oldest?.blocked, SOON).toBe(1);

  const report = await reportOf(server);
  const oldest = report.oldest && { ...report.oldest, seconds: 60 };
  const long = postgresProblems({ ...report, oldest }).at(-1);
  expect(long?.headline).toContain("its locks block 1 other session");
  await migration.query("lock table etask.log in exclusive mode");
  await expect.poll(() => problems(server, "postgres-locked"), SOON).toHaveLength(1);
  const [locked] = await problems(server, "postgres-locked");
  expect(locked?.commandTemplate).toBe(long?.commandTemplate);
  await runAdvisedSql(server, expectStep(long, OPERATING_STEPS.endTransaction()).commandTemplate);
  expect((await reading).rows).toEqual([]);
  await putText(store, "a");
});

test("advice: fsync and autovacuum are off", async () => {
  await using server = await startPostgres();
  for (const setting of ["fsync", "autovacuum"] as const) {
    await server.sql(`alter system set ${setting} = off`);
    await server.sql("select pg_reload_conf()");
    await expect.poll(() => problems(server, setting), SOON).toHaveLength(1);
    const [finding] = await problems(server, setting);
    expectStep(finding, OPERATING_STEPS.turnOnSetting(setting));
    await runAdvisedSql(server, finding?.commandTemplate);
    await expect.poll(() => problems(server, setting), SOON).toEqual([]);
  }
});

test("advice: the synchronous replica is down", async () => {
  await using server = await startPostgres();
  await using store = await openStore(server.url);
  await using replica = await server.copy({ follows: true });
  await loseReplica(server);
  await expect.poll(() => problems(server, "postgres-replica"), SOON).toHaveLength(1);
  expectStep((await problems(server, "postgres-replica"))[0], OPERATING_STEPS.startReplica());
  // A replica is known by its cluster's name.
  await replica.start({ cluster_name: "absent" });
  await expect.poll(() => problems(server, "postgres-replica"), SOON).toEqual([]);
  await putText(store, "a");
});
