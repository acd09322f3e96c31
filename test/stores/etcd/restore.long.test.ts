/** etcd is restored from a snapshot with the same cluster id, while its clients keep running. */
import { dirname, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { listen } from "../../../src/base/events/events.ts";
import { EpochStore } from "../../../src/store/epoch-store.ts";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { del } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { optionsOf, putMany, putPart, takeEvents } from "../../support/etcd-driver.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitedMs } from "../../support/waited.ts";

const BUMP = ["--bump-revision", "1000000000", "--mark-compacted"];
const RESUMES_MS = 5_000;

async function saveSnapshot(server: EtcdServer): Promise<string> {
  const file = join(dirname(server.dataDir), "etask.db");
  await server.ctl("snapshot", "save", file);
  return file;
}

/** Keeps the proxy's clients away until `work` is done. */
async function holdOff(proxy: TcpProxy, work: () => Promise<unknown>): Promise<void> {
  proxy.mode = "refuse";
  proxy.reset();
  await work();
  proxy.mode = "pass";
}

/** The advice of each warning about a restore. */
function collectWarnings(): string[] {
  const warnings: string[] = [];
  const stop = listen("etask:store:hazard", ({ hazard, advice }) => {
    if (hazard.includes("restored")) warnings.push(advice);
  });
  onTestFinished(() => void stop());
  return warnings;
}

/** Two watches behind a proxy; only one has seen a put that is not in the snapshot. */
async function watchBeyondSnapshot() {
  const server = await startEtcd();
  const proxy = await TcpProxy.start(server.endpoint);
  const direct = await openEtcdStore(optionsOf(server.url));
  const store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
  onTestFinished(async () => {
    await Promise.all([store.close(), direct.close()]);
    await proxy[Symbol.asyncDispose]();
    await server.stop();
  });
  const snapshot = await saveSnapshot(server);
  const after = (await putMany(direct, "other/", 5)) + 5;
  const watch = (prefix: string) =>
    store.watch(prefixRange(prefix), { after })[Symbol.asyncIterator]();
  const [quiet, busy] = [watch("quiet/"), watch("busy/")];
  await direct.commit([putPart("busy/seen", "old")]);
  await busy.next();
  return { server, proxy, direct, store, snapshot, quiet, busy, warnings: collectWarnings() };
}

test.for([
  ["is below the old one", [], 0, "busy/new"],
  ["has overtaken the old one", [], 20, "busy/new"],
  ["is the old one again, with another value at the same key", [], 5, "busy/seen"],
  ["was bumped", BUMP, 20, "busy/new"],
] as const)("restore: all watches end if the revision %s", async ([, flags, puts, key]) => {
  const { server, proxy, direct, snapshot, quiet, busy, warnings } = await watchBeyondSnapshot();
  await holdOff(proxy, async () => {
    await server.restore(snapshot, ...flags);
    await putMany(direct, "quiet/", puts);
    await direct.commit([putPart(key, "new")]);
  });
  await expect(quiet.next()).rejects.toMatchObject({ code: "HISTORY_LOST" });
  await expect(busy.next()).rejects.toMatchObject({ code: "HISTORY_LOST" });
  // One for each of the two clients.
  const advice = expect.stringContaining("--bump-revision");
  expect(warnings).toEqual(flags === BUMP ? [] : [advice, advice]);
});

test("restore: each client reports it once, also if no watch has outlasted the outage", async () => {
  const { server, proxy, direct, store, snapshot, quiet, busy, warnings } =
    await watchBeyondSnapshot();
  const { connections } = proxy;
  await holdOff(proxy, async () => {
    await vi.waitUntil(() => proxy.connections > connections, HANG_MS);
    await Promise.all([quiet.return?.(), busy.return?.()]);
    await server.restore(snapshot);
    await putMany(direct, "quiet/", 20);
  });
  await store.get("quiet/any");
  expect(await takeEvents(store.watch(prefixRange("quiet/"), { after: 1 }), 20)).toHaveLength(20);
  expect(warnings).toHaveLength(2);
});

test.for([
  ["is still there", "busy/other", false, []],
  ["is still there, but its history is compacted", "busy/other", true, []],
  ["is overwritten", "busy/seen", false, []],
  ["is overwritten and compacted", "busy/seen", true, ["unknown"]],
] as const)(
  "restore: the verdict after a restart, if the last put that was seen %s",
  async ([, key, compacts, expected]) => {
    const { server, proxy, direct, store, busy, warnings } = await watchBeyondSnapshot();
    const verdicts: string[] = [];
    store.epochs?.onLoss(({ verdict }) => verdicts.push(verdict));
    await holdOff(proxy, async () => {
      await server.restart();
      const [put] = await direct.commit([putPart(key, "new")]);
      if (compacts) await direct.compact(put?.revision ?? 0);
    });
    if (expected.length > 0) await expect(busy.next()).rejects.toThrow("may have lost writes");
    else expect((await busy.next()).value.events).toMatchObject([{ key, type: "put" }]);
    expect(verdicts).toEqual(expected);
    expect(warnings).toEqual([]);
  },
);

test.for([
  ["a restart", (server: EtcdServer) => server.restart(), []],
  ["a restore", (server: EtcdServer, file: string) => server.restore(file, ...BUMP), ["unknown"]],
] as const)(
  "restore: the verdict after %s, if the last put was compacted on a live connection",
  async ([, interrupt, expected]) => {
    const { server, proxy, direct, store, snapshot, busy } = await watchBeyondSnapshot();
    const verdicts: string[] = [];
    store.epochs?.onLoss(({ verdict }) => verdicts.push(verdict));
    // Like the entry of a task that another worker has taken.
    await direct.commit([{ guards: [], writes: [del("busy/seen")] }]);
    await busy.next();
    const [later] = await direct.commit([putPart("other/later", "new")]);
    await direct.compact(later?.revision ?? 0);
    // Like the check of a session, which shows the revision but no newer put.
    await store.get("quiet/any");
    await holdOff(proxy, () => interrupt(server, snapshot));
    await store.get("quiet/any");
    expect(verdicts).toEqual(expected);
  },
);

test.for([
  ["a put", putPart("late", "new")],
  ["a deletion", { guards: [], writes: [del("kept")] }],
] as const)("restore: after %s was lost, no commit of that epoch lands", async ([, lost]) => {
  await using server = await startEtcd();
  await using store = await openStore(server.url);
  await store.commit([putPart("kept", "old")]);
  const snapshot = await saveSnapshot(server);
  const life = new EpochStore(store);
  await life.commit([lost]);
  await server.restore(snapshot, ...BUMP);
  const [ofLife, ofProducer] = await Promise.allSettled([
    life.commit([putPart("life", "new")]),
    store.commit([putPart("producer", "new")]),
  ]);
  expect(ofLife).toMatchObject({ reason: { code: "HISTORY_LOST" } });
  expect(ofProducer).toMatchObject({ value: [{ applied: true }] });
  expect(await store.get("life")).toBeUndefined();
});

test("restore: a client without watches proves the store before its next one", async () => {
  await using server = await startEtcd();
  await using store = await openEtcdStore(optionsOf(server.url));
  const snapshot = await saveSnapshot(server);
  const life = new EpochStore(store);
  const [lost] = await life.commit([putPart("text/lost", "old")]);
  await server.restore(snapshot);
  await using other = await openEtcdStore(optionsOf(server.url));
  await putMany(other, "text/", 5);
  const watch = store.watch(prefixRange("text/"), { after: lost?.revision ?? 0 });
  await expect(takeEvents(watch, 1)).rejects.toMatchObject({ code: "HISTORY_LOST" });
  expect(life.ended.aborted).toBe(true);
});

test.for([
  ["old revisions", "before", []],
  ["old revisions", "after", []],
  ["bumped revisions", "before", BUMP],
  ["bumped revisions", "after", BUMP],
] as const)(
  "restore: with %s, a worker that started %s the snapshot resumes within 5 s",
  async ([, started, flags]) => {
    const target = { host: "127.0.0.1", port: 0 };
    await using proxy = await TcpProxy.start(target);
    const address = `127.0.0.1:${proxy.endpoint.port}`;
    // Otherwise the worker would discover the way around the proxy.
    await using server = await startEtcd({ flags: [`--advertise-client-urls=http://${address}`] });
    target.port = server.endpoint.port;
    const ran = new Set<string>();
    const note = defineTask({ name: "note", run: (text: string) => void ran.add(text) });
    const store = `etcd://${address}`;
    await using app = await createApp({ store, tasks: [note], logger: false });
    await using producer = await createApp({ store: server.url, beat: false, logger: false });
    await using direct = await openEtcdStore(optionsOf(server.url));
    const enqueue = async (prefix: string) => {
      for (let n = 0; n < 20; n += 1) await producer.tasks.enqueue("note", `${prefix}${n}`);
    };
    // With so long a lease, no renewal tells the worker in time that its session is gone.
    const worker = app.createWorker({ leaseTtl: LONG_LEASE_MS });
    if (started === "before") await worker.start();
    const snapshot = await saveSnapshot(server);
    if (started === "after") await worker.start();
    await enqueue("old");
    await vi.waitUntil(() => ran.size === 20, { timeout: HANG_MS });

    await holdOff(proxy, async () => {
      await server.restore(snapshot, ...flags);
      await enqueue("new");
      await putMany(direct, "other/", 300);
    });
    const resumed = vi.waitUntil(() => ran.size === 40, HANG_MS);
    // Real time: the worker must learn of the restore when it reconnects, not at a later timer.
    expect(await waitedMs(resumed, () => direct.commit([putPart("ping")]))).toBeLessThan(
      RESUMES_MS,
    );
  },
);

test("restore: a store that has read only absent keys notices it, and reads on", async () => {
  await using server = await startEtcd();
  await using direct = await openEtcdStore(optionsOf(server.url));
  await using getter = await openStore(server.url);
  await using lister = await openStore(server.url);
  const verdicts: string[] = [];
  for (const store of [getter, lister])
    store.epochs?.onLoss(({ verdict }) => verdicts.push(verdict));
  const read = async () => [
    await getter.get("absent"),
    (await lister.range(prefixRange("absent/"))).entries,
  ];
  const snapshot = await saveSnapshot(server);
  await putMany(direct, "other/", 5);
  await read();
  await server.restart();
  expect([await read(), verdicts]).toEqual([[undefined, []], []]);
  await server.restore(snapshot);
  expect([await read(), verdicts]).toEqual([
    [undefined, []],
    ["lost", "lost"],
  ]);
});
