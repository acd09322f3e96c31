/** What commits and ticks cost the server, in counts that do not depend on its speed. */

import type pg from "pg";
import { describe, expect, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { POSTGRES_VERSIONS } from "../../support/extent.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { SETUPS, type Setup } from "./setups.ts";
import { begin, connect, putText } from "./support.ts";

const CATCH_UP = "select more from etask.catch_up('', '\\x7f')";

/** Deposits the keys `${name}1` to `${name}${count}`, and leaves as many requests. */
function leave(name: string, count = 1): string {
  return `select etask.deposit(etask.server(), json_build_array(json_build_object(
      'key', '${name}' || n, 'refused_key', 'refused/${name}' || n, 'value', repeat('x', 500),
      'other_keys', '{}', 'other_values', '{}'))::text, true),
    etask.leave_request('', repeat('x', 500)::bytea) from generate_series(1, ${count}) n`;
}

async function takeInAll(ticker: pg.Client): Promise<void> {
  while ((await ticker.query(CATCH_UP)).rows[0].more);
}

async function blocksOfTick(ticker: pg.Client): Promise<number> {
  const { rows } = await ticker.query(`explain (analyze, buffers, format json) ${CATCH_UP}`);
  const { Plan } = rows[0]["QUERY PLAN"][0];
  return Plan["Shared Hit Blocks"] + Plan["Shared Read Blocks"];
}

describe.each(SETUPS)("$name", (setup) => {
  test("a commit without contention takes one transaction id", async () => {
    await using db = await setup.start({ autovacuum: "off" });
    await using store = await openStore(db.url, { tend: false });
    const nextId = async () => Number((await db.server.sql("select pg_current_xact_id() x"))[0]?.x);
    const before = await nextId();
    for (let n = 0; n < 20; n += 1) await putText(store, "a");
    expect((await nextId()) - before - 1).toBe(20);
  });
});

test("such a commit survives a crash, although the server's default is not to wait", async () => {
  await using server = await startPostgres({ synchronous_commit: "off", wal_writer_delay: "10s" });
  await (await openStore(server.url)).close();
  // As behind a pooler, the session has none of our settings.
  await server.sql(`call etask.commit('{}', '{}', '{}', '{}', '{}', '{}', '{0}', '{a}', '{1}',
    '{null}', null, null, null, null)`);
  await server.crash();
  await server.start();
  expect(await server.sql("select from etask.entries where key = 'a'")).toHaveLength(1);
});

test.each(POSTGRES_VERSIONS)("on %i, a long transaction does not slow ticks", async (version) => {
  await using server = await startPostgres({ fsync: "off", autovacuum: "off" }, version);
  await (await openStore(server.url)).close();
  await using ticker = await connect(server.url);
  await using long = await begin(server.url, "isolation level repeatable read");
  await long.query(leave("long", 1_000));
  const measure = async (name: string, count: number) => {
    await server.sql(leave(name, count));
    await takeInAll(ticker);
    await server.sql(leave(`${name}-last`));
    return { busy: await blocksOfTick(ticker), idle: await blocksOfTick(ticker) };
  };
  await measure("warm", 10);
  const [before, after] = [await measure("few", 500), await measure("many", 18_000)];
  // The indexes are a level deeper.
  expect(after.busy).toBeLessThan(2 * before.busy);
  expect(after.idle).toBeLessThan(2 * before.idle);
  await long.query("commit");
  await takeInAll(ticker);
  expect(await server.sql("select from etask.entries where key like 'long%'")).toHaveLength(1_000);
  expect(await server.sql("select from etask.inbox union select from etask.requests")).toEqual([]);
});

test("a tick that is rolled back leaves its deposits to the next", async () => {
  await using server = await startPostgres();
  await (await openStore(server.url)).close();
  await using ticker = await connect(server.url);
  await takeInAll(ticker);
  await server.sql(leave("a"));
  await ticker.query(`begin; ${CATCH_UP}; rollback`);
  await takeInAll(ticker);
  expect(await server.sql("select from etask.entries where key = 'a1'")).toHaveLength(1);
});

test("a role with only the tables of 0.3.0 deposits beside one with all", async () => {
  await using db = await (SETUPS[0] as Setup).start();
  const job = defineTask({ name: "job", run: (n: number) => n });
  const admin = db.server.url.replace(/postgres$/, "shop");
  await using app = await createApp({ store: admin, tasks: [job], logger: false });
  const grants = `grant usage on schema etask to shop;
    grant all on all tables in schema etask to shop;
    revoke all on etask.etask_inbox from shop`;
  await db.server.sql(grants, "shop");
  await app.createWorker().start();
  await using tx = await begin(admin);
  // Each is the first row of its table.
  const first = await job.delay(1, { tx });
  await tx.query("set local role shop");
  const second = await job.delay(2, { tx });
  await tx.query("commit");
  expect([await first.result(), await second.result()]).toEqual([1, 2]);
  await using ticker = await connect(db.url);
  await takeInAll(ticker);
  await ticker.query(leave("a"));
  await takeInAll(ticker);
  expect(await db.server.sql("select from etask.inbox", "shop")).toEqual([]);
});
