import { afterAll, beforeAll, expect, test } from "vitest";
import { type EtcdStore, openEtcdStore } from "../../../src/store/etcd/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { putPart } from "../../support/etcd-driver.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

/** Each answer below needs longer than a try. */
const TRY_MS = 300;
const RATE = 1_000_000;

let server: EtcdServer;
let direct: EtcdStore;

beforeAll(async () => {
  // etcd is silent while it flushes a commit, and on a busy disk that takes longer than a try.
  server = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  direct = await openEtcdStore({ endpoints: [server.endpoint] });
  const value = Buffer.alloc(100_000, 1);
  for (let n = 0; n < 10; n += 1) await direct.commit([putPart(`large/${n}`, value)]);
  const many = Array.from({ length: 90 }, (_, n) => putPart(`many/${n}`, Buffer.alloc(11_000, 1)));
  await direct.commit([putPart("small"), ...many]);
});

afterAll(async () => {
  await direct.close();
  await server.stop();
});

async function openSlowly(bytesPerSecond: number, operationMs = 2_000, tryMs = TRY_MS) {
  const proxy = await TcpProxy.start(server.endpoint);
  proxy.bytesPerSecond = bytesPerSecond;
  const endpoints = [proxy.endpoint];
  const store = await openEtcdStore({ endpoints, discover: false, tryMs, operationMs });
  const { connections } = proxy;
  return {
    store,
    /** Connections that were made since the store was opened. */
    get reconnected() {
      return proxy.connections - connections;
    },
    [Symbol.asyncDispose]: async () => {
      await store.close();
      await proxy[Symbol.asyncDispose]();
    },
  };
}

test("slow link: an answer that goes on arriving is waited for", async () => {
  await using link = await openSlowly(RATE);
  const page = link.store.range(prefixRange("large/"));
  // What is asked for beside it waits behind it.
  const small = link.store.get("small");
  expect((await page).entries).toHaveLength(10);
  expect((await small)?.key).toBe("small");
  expect(link.reconnected).toBe(0);
});

test("slow link: entries that are read together arrive, too", async () => {
  await using link = await openSlowly(RATE);
  const keys = Array.from({ length: 10 }, (_, n) => `large/${n}`);
  const entries = await Promise.all(keys.map((key) => link.store.get(key)));
  expect(entries.map((entry) => entry?.key)).toEqual(keys);
  expect(link.reconnected).toBe(0);
});

test("slow link: a large commit gets there, and what is behind it", async () => {
  // Sending takes a second. The limit on silence must also cover the time that etcd needs..
  await using link = await openSlowly(RATE, 2_000, 2 * TRY_MS);
  const large = link.store.commit([putPart("sent/large", Buffer.alloc(1_000_000, 2))]);
  const small = link.store.commit([putPart("sent/small")]);
  expect((await large)[0]?.applied).toBe(true);
  expect((await small)[0]?.applied).toBe(true);
  expect(link.reconnected).toBe(0);
});

test("slow link: a trickle holds nobody for ever, and a shorter page may come through", async () => {
  await using link = await openSlowly(400_000, TRY_MS);
  // All of it would take 2.5 s, and 1.8 s may be.
  const { entries, more } = await link.store.range(prefixRange("many/"));
  expect(entries.length).toBeLessThan(90);
  expect(more).toBe(true);
  await expect(link.store.get("large/0")).resolves.toMatchObject({ key: "large/0" });
  await using trickle = await openSlowly(20_000, TRY_MS);
  const refused = { code: "STORE_UNAVAILABLE", applied: "no" };
  // The value would arrive after 5 s, so a refusal shows that the read gave up earlier.
  await expect(trickle.store.get("large/0")).rejects.toMatchObject(refused);
});
