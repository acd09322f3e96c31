/** Processes share their ticks, and ticks make watches lossless. Each store has a virtual clock. */
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import * as current from "../../../src/index.ts";
import { Database } from "../../../src/store/postgres/database.ts";
import { TickingInbox } from "../../../src/store/postgres/inbox.ts";
import { FUNCTIONS_VERSION } from "../../../src/store/postgres/sql/install.ts";
import { keyRange, prefixRange } from "../../../src/store/range.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { buildRelease } from "../../support/releases.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { begin, putText } from "./support.ts";
import { follow, startListening } from "./watching.ts";

const server = postgresForFile({ fsync: "off" });
const STEP_MS = 100;

/** Stores that listen, each through a proxy of its own, and a writer that never ticks. */
async function openCluster(url = newStoreIn(server().url)) {
  const s = new URL(url).searchParams.get("schema");
  const writer = await current.openStore(url, { tend: false });
  onTestFinished(() => writer.close());
  const ticks = vi.spyOn(Database.prototype, "maintain");
  onTestFinished(() => ticks.mockRestore());

  const add = async () => {
    const target = { host: "127.0.0.1", port: server().port };
    const [calls, notifications] = [await TcpProxy.start(target), await TcpProxy.start(target)];
    const proxied = url.replace(`:${target.port}/`, `:${calls.endpoint.port}/`);
    const clock = Object.assign(createVirtualClock(), { nextTurn: systemClock.nextTurn });
    const listen = `127.0.0.1:${notifications.endpoint.port}`;
    const store = await current.openStore(`${proxied}&listen=${listen}`, { clock });
    onTestFinished(async () => {
      for (const each of [store, calls, notifications]) await each[Symbol.asyncDispose]();
    });
    const catchUp = await startListening(store, writer);
    /** Lets time pass for this store, and returns the number of its ticks. */
    const pass = async (ms: number) => {
      ticks.mockClear();
      for (let passed = 0; passed < ms; passed += STEP_MS) {
        await clock.advance(STEP_MS);
        await Promise.all(ticks.mock.results.map(({ value }) => value));
      }
      return ticks.mock.calls.length;
    };
    return { store, calls, notifications, catchUp, pass };
  };
  /** What a writer leaves that dies after the first of its transactions. */
  const putUnpublished = (key: string) =>
    server().sql(`select ${s}.write(${s}.lock(), '{${key}}', '{1}', null)`);
  return { s, writer, add, putUnpublished };
}

test("one process ticks for all, which stay connected and take over within 2 s", async () => {
  const { add } = await openCluster();
  const [first, second] = [await add(), await add()];
  const { connections } = second.calls;
  using heard = vi.spyOn(TickingInbox.prototype, "onTickStamp");
  for (let round = 1; round <= 5; round += 1) {
    await first.pass(1_900);
    await vi.waitUntil(() => heard.mock.calls.length === 2 * round, HANG_MS);
    expect(await second.pass(1_900)).toBe(0);
  }
  expect(await second.pass(100)).toBe(1);
  expect(second.calls.connections).toBe(connections);
});

test("nobody relies on another's tick while a lease is about to expire", async () => {
  const { s, add } = await openCluster();
  const [first, second] = [await add(), await add()];
  await server().sql(`insert into ${s}.leases values (1, '1 s', now())`);
  // A locked lease is not ended, so it stays due however long this test takes.
  await using renewal = await begin(server().url);
  await renewal.query(`select from ${s}.leases for update`);
  expect(await first.pass(500)).toBe(1);
  await second.catchUp();
  expect(await second.pass(500)).toBe(1);
});

test("a tick brings every watch the commit of a writer that died before it notified", async () => {
  const { s, add, putUnpublished } = await openCluster();
  const [first, second] = [await add(), await add()];
  const next = follow(second.store, keyRange("a"), await second.catchUp());
  await putUnpublished("a");
  await first.pass(2_000);
  expect(await next()).toEqual(["a"]);

  await putUnpublished("a");
  await server().sql(`insert into ${s}.durable select max(revision) from ${s}.log`);
  await first.pass(2_000);
  expect(await next()).toEqual(["a"]);
});

test.each(["works", "is half-open"])(
  "a quiet watch outlasts compactions if its listener %s",
  async (state) => {
    const { writer, add } = await openCluster();
    const { store, notifications, catchUp, pass } = await add();
    const after = await catchUp();
    const quiet = follow(store, keyRange("quiet"), after);
    const loud = follow(store, keyRange("loud"), after);
    if (state === "is half-open") notifications.mode = "blackhole";
    const deliver = async (key: string, next: typeof loud) => {
      const revision = await putText(writer, key);
      if (state === "is half-open") await pass(2_100);
      expect(await next()).toEqual([key]);
      return revision;
    };
    for (let round = 0; round < 3; round += 1) {
      await writer.upkeep?.compact(await deliver("loud", loud));
    }
    const late = follow(writer, keyRange("quiet"), after);
    await expect(late()).rejects.toMatchObject({ code: "HISTORY_LOST" });
    await deliver("quiet", quiet);
  },
);

test("a watch that has missed what was compacted ends with an error", async () => {
  const { writer, add } = await openCluster();
  const { store, notifications, catchUp, pass } = await add();
  const next = follow(store, keyRange("a"), await catchUp());
  notifications.mode = "blackhole";
  await putText(writer, "a");
  await writer.upkeep?.compact(await putText(writer, "b"));
  await pass(2_100);
  await expect(next()).rejects.toMatchObject({ code: "HISTORY_LOST" });
  expect([store.hasLosslessWatches, writer.hasLosslessWatches]).toEqual([true, false]);
});

test("ticks work with the functions of 0.6.0, and 0.6.0 works after the upgrade", async () => {
  const old: typeof current = await import(join(await buildRelease("0.6.0"), "dist/index.js"));
  const url = newStoreIn(server().url);
  const s = new URL(url).searchParams.get("schema");
  const version = async () => (await server().sql(`select ${s}.functions_version() v`))[0]?.v;
  await using before = await old.openStore(url, { tend: false });
  await server().sql(`create role shop login password 'shop'; grant usage on schema ${s} to shop;
    grant all on all tables in schema ${s} to shop`);
  const { add } = await openCluster(url.replace("admin@", "shop:shop@"));
  const limited = await add();
  const next = follow(before, prefixRange("in/"), await limited.catchUp());
  const expectIntake = async (key: string) => {
    await server().sql(`insert into ${s}.inbox values ('${key}', 'refused', '1', '{}', '{}')`);
    expect(await limited.pass(1_900)).toBe(1);
    expect(await next()).toEqual([key]);
  };
  await expectIntake("in/old");
  expect(await version()).toBe(5);

  await (await current.openStore(url)).close();
  await expectIntake("in/new");
  await using restarted = await old.openStore(url);
  await putText(restarted, "in/restarted");
  expect([await next(), await version()]).toEqual([["in/restarted"], FUNCTIONS_VERSION]);
});
