/** Hints beside 0.5.0, under contention, after a restart, and with a synchronous replica. */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { keyRange, prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { buildRelease } from "../../support/releases.ts";
import { setupWarnings } from "./server-states.ts";
import { putText } from "./support.ts";
import { countLogReads, follow, startListening } from "./watching.ts";

const NO_TICKS = { tend: false };
let old: typeof current;
beforeAll(async () => {
  old = await import(join(await buildRelease("0.5.0"), "dist/index.js"));
});

/** All stores write at once into the range of each, and each must get just its own changes. */
async function expectGapless(stores: readonly Store[]): Promise<void> {
  const after = await putText(stores[0] as Store, "start");
  const watches = stores.map((store, n) => follow(store, prefixRange(`${n}/`), after));
  const written: { key: string; revision: number }[] = [];
  const write = async (store: Store, writer: number) => {
    for (let n = 0; n < 100; n += 1) {
      const key = `${n % 10}/${writer}/${n}`;
      written.push({ key, revision: await putText(store, key) });
    }
  };
  await Promise.all(stores.map(write));
  const keys = written.sort((a, b) => a.revision - b.revision).map(({ key }) => key);
  for (const [n, next] of watches.entries()) {
    const own = keys.filter((key) => key.startsWith(`${n}/`));
    expect(await next(own.length)).toEqual(own);
  }
}

/** The reads of the log for ten commits that concern no watch, and one that does. */
async function logReadsFor(writer: Store, catchUp: () => Promise<unknown>): Promise<number> {
  using reads = countLogReads();
  for (let n = 0; n < 10; n += 1) await putText(writer, "other");
  await catchUp();
  return reads.take();
}

test("an upgrade brings hints, and 0.5.0 writes, watches and restarts beside it", async () => {
  await using server = await startPostgres();
  await using before = await old.openStore(server.url, NO_TICKS);
  await using writer = await current.openStore(server.url, NO_TICKS);
  await using reader = await current.openStore(server.url, NO_TICKS);
  await using restarted = await old.openStore(server.url, NO_TICKS);
  expect(await logReadsFor(writer, await startListening(reader, writer))).toBe(1);
  await expectGapless([before, writer, reader, restarted]);
  const logger = setupWarnings();
  await using _app = await old.createApp({ store: server.url, tasks: [], logger });
  expect(logger.all).toEqual([]);
});

test("watches are gapless with the functions of 0.5.0", async () => {
  await using server = await startPostgres();
  await using before = await old.openStore(server.url, NO_TICKS);
  await server.sql(`create role shop login password 'shop'; grant usage on schema etask to shop;
    grant all on all tables in schema etask to shop`);
  const url = server.url.replace("admin@", "shop:shop@");
  await using one = await current.openStore(url, NO_TICKS);
  await using other = await current.openStore(url, NO_TICKS);
  expect(await server.sql("select etask.functions_version() v")).toEqual([{ v: 4 }]);
  await expectGapless([before, one, other]);
});

test("a restart replaces the secret, and running processes use the new one", async () => {
  await using server = await startPostgres();
  await using writer = await current.openStore(server.url, NO_TICKS);
  await using reader = await current.openStore(server.url, NO_TICKS);
  const catchUp = await startListening(reader, writer);
  const next = follow(reader, keyRange("a"), await catchUp());
  const secret = () => server.sql("select value from etask.entries where key > '\\x7f'");
  const before = await secret();
  await server.crash();
  await server.start();
  await putText(writer, "a");
  expect(await next()).toEqual(["a"]);
  expect(await secret()).not.toEqual(before);
  // A process that polls reads rarely too, so the count means something only once it listens.
  const listeners = "select from pg_stat_activity where query like 'listen%' and state = 'idle'";
  await expect.poll(() => server.sql(listeners)).toHaveLength(1);
  await expect.poll(() => logReadsFor(writer, catchUp)).toBe(1);
});

test("hints work with a synchronous replica", async () => {
  await using server = await startPostgres({ synchronous_standby_names: "*" });
  await using replica = await server.copy({ follows: true });
  await replica.start();
  await using writer = await current.openStore(server.url, NO_TICKS);
  await using reader = await current.openStore(server.url, NO_TICKS);
  expect(await logReadsFor(writer, await startListening(reader, writer))).toBe(1);
  await expectGapless([writer, reader]);
});
