import { channel } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import { runLoop } from "../../../src/base/async/loop.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { resolveBeatOptions } from "../../../src/beat/beat-options.ts";
import { historyMsMax, runCompactor } from "../../../src/beat/compactor.ts";
import { storeCompactionChoice } from "../../../src/beat/shared-history.ts";
import { checkServers } from "../../../src/diagnosis/servers.ts";
import { checkSharing } from "../../../src/diagnosis/sharing.ts";
import { checkSpace } from "../../../src/diagnosis/space.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { ensureLayout } from "../../../src/task/records/meta.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { createFastClock } from "../../support/fast-clock.ts";

const META = '{"v":1,"schema":3,"createdAt":0}';
const MIB = 1024 ** 2;

/** Opens a namespace as an app does. */
async function create(url: string): Promise<Store> {
  const store = await openStore(url);
  onTestFinished(() => store.close());
  await ensureLayout(store, systemClock, []);
  return store;
}

/** Runs a default compactor, with minutes in tenths of a second, until it publishes `event`. */
async function compactUntil(store: Store, event: string): Promise<void> {
  const ending = new AbortController();
  const end = () => ending.abort();
  const world = { clock: createFastClock(600), random: systemRandom };
  channel(event).subscribe(end);
  await runLoop("compactor", world, ending.signal, (ends) =>
    runCompactor({ ...world, store, options: resolveBeatOptions() }, ends),
  );
  channel(event).unsubscribe(end);
}

async function urlOfRole(server: EtcdServer, prefix: string): Promise<string> {
  await server.ctl("role", "add", "app");
  await server.ctl("role", "grant-permission", "app", "--prefix=true", "readwrite", prefix);
  await server.ctl("user", "add", "app:s3cret");
  await server.ctl("user", "grant-role", "app", "app");
  return `etcd://app:s3cret@127.0.0.1:${server.endpoint.port}`;
}

test.each(["/cluster/config", "订单"])(
  "shared etcd: the history of %s survives, although its program came later",
  async (key) => {
    await using server = await startEtcd();
    const store = await create(`${server.url}//ufs/monitor/task`);
    await compactUntil(store, "etask:beat:compacted");
    expect(await historyMsMax(store)).toBe(380_000);

    const { header } = JSON.parse(await server.ctl("put", key, "first", "--write-out=json"));
    await server.ctl("put", key, "second");
    await compactUntil(store, "etask:beat:history-shared");
    expect(await server.ctl("get", key, `--rev=${header.revision}`)).toContain("first");
    expect(await historyMsMax(store)).toBeUndefined();
    expect(await checkSharing(store)).toMatchObject([{ level: "ok" }]);
  },
);

test("shared etcd: an older namespace compacts as before, and doctor warns", async () => {
  await using server = await startEtcd();
  await server.ctl("put", "shop/meta", META);
  const store = await create(`${server.url}/shop`);
  expect(await checkSharing(store)).toEqual([]);
  await server.ctl("put", "other", "1");
  await compactUntil(store, "etask:beat:compacted");
  expect(await checkSharing(store)).toMatchObject([{ level: "warning", code: "history-shared" }]);
  await storeCompactionChoice(store, true);
  expect(await checkSharing(store)).toEqual([]);
});

test("shared etcd: mixed namespaces are refused if new, and else reported", async () => {
  await using server = await startEtcd();
  const outer = await create(`${server.url}//ufs/monitor`);
  await create(`${server.url}//ufs/monitor/eu`);
  await create(`${server.url}/a/queue/b`);
  for (const [path, other] of [
    ["/ufs/monitor/task", "/ufs/monitor/"],
    ["/ufs/monitor/task/x", "/ufs/monitor/"],
    ["a", "a/queue/b/"],
  ]) {
    await expect(create(`${server.url}/${path}`)).rejects.toMatchObject({
      code: "STORE_REFUSED",
      message: expect.stringContaining(`namespace ${other}. Nothing was written`),
    });
    expect(await server.ctl("get", `${path}/meta`)).toBe("");
  }
  // A queue may have this name.
  await server.ctl("put", "/ufs/monitor/queue/meta", '{"v":1}');
  expect(await checkSharing(outer)).toMatchObject([{ level: "ok" }]);

  await server.ctl("put", "/ufs/monitor/task/meta", META);
  for (const store of [outer, await create(`${server.url}//ufs/monitor/task`)]) {
    expect((await checkSharing(store))[0]).toMatchObject({ code: "namespaces-mixed" });
  }
});

test("shared etcd: a denied check refuses nothing; a denied request names its key", async () => {
  await using server = await startEtcd({ auth: true });
  const url = await urlOfRole(server, "/ufs/monitor/task/");
  await server.ctl("put", "/ufs/monitor/meta", META);
  const store = await create(`${url}//ufs/monitor/task`);
  await compactUntil(store, "etask:beat:history-shared");
  expect(await historyMsMax(store)).toBeUndefined();

  await using wrong = await openStore(`${url}/ufs/monitor/task`);
  const watch = wrong.watch(prefixRange("a"), { after: 1 })[Symbol.asyncIterator]();
  for (const request of [
    () => wrong.get("a"),
    () => wrong.commit([{ guards: [], writes: [put("a", Buffer.of())] }]),
    () => watch.next(),
  ]) {
    const error = await request().catch((thrown) => thrown);
    expect(error.code).toBe("STORE_DENIED");
    expect(error.message).toContain('the key "ufs/monitor/task/a"');
    expect(error.message).not.toMatch(/password|s3cret/);
  }
});

test.each([
  ["other", false],
  ["shop/task", true],
])("shared etcd: if %s/ fills it, advice is about tasks: %s", async (filler, isAboutTasks) => {
  await using server = await startEtcd({ quotaBytes: 8 * MIB });
  const store = await create(`${server.url}/shop`);
  await using writer = await openStore(`${server.url}/${filler}`);
  await expect(async () => {
    for (let count = 0; count < 100; count += 1) {
      await writer.commit([{ guards: [], writes: [put(`${count}`, Buffer.alloc(MIB / 2))] }]);
      await writer.commit([
        { guards: [], writes: [put("a", Buffer.of())] },
        { guards: [], writes: [put("b", Buffer.of())] },
      ]);
    }
  }).rejects.toMatchObject({ code: "STORE_FULL" });
  const alarms = async () =>
    (await checkServers(store, systemClock)).filter(({ code }) => code === "etcd-alarm");
  await expect.poll(alarms).toHaveLength(1);
  const findings = [...(await alarms()), ...(await checkSpace(store, 0))];
  const aboutTasks = findings.map(({ message }) => /still be removed|Retention/.test(message));
  expect(aboutTasks).toEqual([isAboutTasks, isAboutTasks]);
});
