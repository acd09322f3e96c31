/** How many connections a store holds, and how long it waits for them. */

import { describe, test } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { openSession } from "../../../src/coordination/session.ts";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { postgresStore } from "../../../src/store/postgres/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { backends, loseReplica, proxyFor, requireReplica } from "./server-states.ts";
import { SETUPS, shopUrl } from "./setups.ts";
import { begin, putText } from "./support.ts";

const BOUND = 6;
const ROOMY = { default_pool_size: 50 };
const UNAVAILABLE = { status: "rejected", reason: { code: "STORE_UNAVAILABLE" } };
const KEYS = Array.from({ length: 12 }, (_, n) => `k${n}`);

// Side by side, because they mostly wait.
describe.concurrent.each(SETUPS)("$name", (setup) => {
  test("statements that were given up count until the server ends them", async ({ expect }) => {
    await using db = await setup.start({}, ROOMY);
    await using proxy = await proxyFor(db.url);
    await using store = await openDriverAt(`${proxy.url}?connections=${BOUND}`);
    await loseReplica(db.server);
    const write = () => Promise.allSettled(KEYS.map((key) => putText(store, key)));
    const waiting = () => backends(db.server, "wait_event = 'SyncRep' order by pid");
    const first = write();
    await expect.poll(waiting).toHaveLength(2);
    const stuck = await waiting();
    proxy.reset();
    expect([...(await first), ...(await write())]).toMatchObject(Array(24).fill(UNAVAILABLE));
    expect(await waiting()).toEqual(stuck);
    expect(await store.get("k0")).toBeUndefined();
    expect((await backends(db.server)).length).toBeLessThanOrEqual(BOUND);
    await requireReplica(db.server, "");
    expect(await putText(store, "after")).toBeGreaterThan(0);
  });

  test("a worker that has lost its lease adds no connections", async ({ expect }) => {
    await using db = await setup.start({}, ROOMY);
    await using store = await openStore(db.url);
    const runtime = { clock: systemClock, random: systemRandom };
    const open = (key: string, ttlMs = LONG_LEASE_MS) =>
      openSession(store, runtime, { key, value: new Uint8Array(), ttlMs });
    // Real time: the session must be lost because its renewals fail.
    await using first = await open("first", 5_000);
    await loseReplica(db.server);
    await aborted(first.lost);
    // The error is that of the store's own write, so no thread was started.
    await expect(open("second")).rejects.toThrow(/^PostgreSQL at/);
    await requireReplica(db.server, "");
    await using third = await open("third");
    expect(await third.put(new Uint8Array())).toBe(true);
  });

  test("all workers of a store add two connections, also during an outage", async ({ expect }) => {
    await using db = await setup.start({}, ROOMY);
    await using proxy = await proxyFor(db.url);
    await using store = await openStore(`${proxy.url}?connections=${BOUND}`);
    const job = defineTask({ name: `job.${proxy.endpoint.port}`, run: () => {} });
    await using app = await createApp({ store, tasks: [job], logger: false });
    await using other = await createApp({ store, tasks: [job], logger: false });
    await Promise.all(KEYS.map((_, n) => (n % 2 ? app : other).createWorker().start()));
    expect(proxy.openCount).toBeLessThanOrEqual(BOUND + 2);
    const runtime = { clock: systemClock, random: systemRandom };
    const open = (key: string, ttlMs = LONG_LEASE_MS) =>
      openSession(store, runtime, { key, value: new Uint8Array(), ttlMs });
    // Real time: the session must be lost because its renewals fail.
    await using first = await open("first", 5_000);
    await loseReplica(db.server);
    await aborted(first.lost);
    const opening = Promise.allSettled(KEYS.map((key) => open(key)));
    await first.close();
    expect(proxy.openCount).toBeLessThanOrEqual(BOUND + 2);
    await requireReplica(db.server, "");
    for (const each of await opening) if (each.status === "fulfilled") await each.value.close();
  });

  test("a locked table fills neither the server nor the room for leases", async ({ expect }) => {
    await using db = await setup.start({}, ROOMY);
    await using store = await openDriverAt(`${db.url}?connections=${BOUND}`);
    const lease = await store.grant(120_000);
    await using locker = await begin(db.server.url.replace(/postgres$/, "shop"));
    await locker.query("lock table etask.entries");
    const count = () => store.range(prefixRange(""), { count: true });
    let isOver = false;
    const blocked = Promise.allSettled(KEYS.flatMap((key) => [putText(store, key), count()]));
    void blocked.then(() => (isOver = true));
    const counts: Promise<unknown[]>[] = [];
    const sample = () => {
      counts.push(store.keepAlive(lease.id).then(() => backends(db.server)));
      return isOver;
    };
    await expect.poll(sample, { interval: 500 }).toBe(true);
    expect(await blocked).toMatchObject(Array(24).fill(UNAVAILABLE));
    for (const { length } of await Promise.all(counts)) expect(length).toBeLessThanOrEqual(BOUND);
  });

  test("what a former primary still runs does not count", async ({ expect }) => {
    await using db = await setup.start({}, ROOMY);
    await using proxy = await proxyFor(db.url);
    await using store = await openDriverAt(`${proxy.url}?connections=${BOUND}`);
    await using next = await db.server.copy();
    await next.start();
    await loseReplica(db.server);
    const stuck = Promise.allSettled([putText(store, "a"), putText(store, "b")]);
    await expect.poll(() => backends(db.server, "wait_event = 'SyncRep'")).toHaveLength(2);
    proxy.silence();
    proxy.target = { host: "127.0.0.1", port: next.port };
    await stuck;
    await putText(store, "after");
    expect(await next.sql("select from etask.entries where key = 'after'", "shop")).toHaveLength(1);
  });

  test("an idle producer lets the server sleep, and waits for it to wake", async ({ expect }) => {
    await using db = await setup.start();
    await using proxy = await proxyFor(db.url);
    const job = defineTask({ name: `job.${proxy.endpoint.port}`, run: () => {} });
    await using app = await createApp({ store: proxy.url, tasks: [job], logger: false });
    await using tx = await begin(db.url);
    await job.delay(undefined, { tx });
    await tx.query("COMMIT");
    await expect((await job.delay()).result({ timeout: 50 })).rejects.toThrow();
    // A connection is closed only after some seconds without a statement.
    await expect.poll(() => proxy.openCount).toBe(0);
    proxy.acceptAfterMs = 12_000;
    await job.delay();
    expect((await app.tasks.list()).items).toHaveLength(3);
  });

  test("a login that is refused for a moment is waited out", async ({ expect }) => {
    await using db = await setup.start();
    await using proxy = await proxyFor(db.url);
    let staleLogins = 0;
    const password = () => (staleLogins-- > 0 ? "stale" : "secret");
    const connectionString = proxy.url.replace(":secret", "");
    await using store = await openStore(postgresStore({ connectionString, password }));
    staleLogins = 2;
    proxy.reset();
    expect(await putText(store, "a")).toBeGreaterThan(0);
    expect(staleLogins).toBeLessThan(0);
  });

  test("a server that takes 15 s to accept a connection is opened", async ({ expect }) => {
    await using db = await setup.start();
    await using proxy = await proxyFor(db.url);
    proxy.acceptAfterMs = 15_000;
    await using store = await openStore(proxy.url);
    expect(await putText(store, "a")).toBeGreaterThan(0);
  });

  test("an attempt to connect that is never answered holds up no other", async ({ expect }) => {
    await using db = await setup.start();
    await using proxy = await proxyFor(db.url);
    proxy.acceptAfterMs = 300_000;
    const opening = openStore(`${proxy.url}?connect_timeout=300`);
    await expect.poll(() => proxy.connections).toBeGreaterThan(0);
    proxy.acceptAfterMs = 0;
    await using store = await opening;
    expect(await putText(store, "a")).toBeGreaterThan(0);
  });

  test("a transfer may take longer than any time limit", async ({ expect }) => {
    await using db = await setup.start();
    await using proxy = await proxyFor(db.url);
    proxy.bytesPerSecond = 50_000;
    await using store = await openDriverAt(proxy.url);
    await putText(store, "large", "x".repeat(300_000));
    expect((await store.get("large"))?.value).toHaveLength(300_000);
  });

  test("a replica that is about to be promoted is waited for", async ({ expect }) => {
    await using db = await setup.start();
    await using replica = await db.server.copy({ follows: true });
    await replica.start();
    await using proxy = await proxyFor(shopUrl(replica));
    const opening = openStore(proxy.url);
    await expect.poll(() => proxy.connections).toBeGreaterThan(1);
    await replica.sql("select pg_promote()");
    await using store = await opening;
    expect(await putText(store, "a")).toBeGreaterThan(0);
  });
});
