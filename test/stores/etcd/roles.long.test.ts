import { channel } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import { runLoop } from "../../../src/base/async/loop.ts";
import type { Events } from "../../../src/base/events/event-payloads.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { runCompactor } from "../../../src/beat/compactor.ts";
import { runHeartbeat } from "../../../src/beat/heartbeat.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { put } from "../../../src/store/part.ts";
import { ensureLayout } from "../../../src/task/records/meta.ts";
import { jsonLines, makeSandbox } from "../../features/cli/command.ts";
import { type EtcdServer, type EtcdServerOptions, startEtcd } from "../../support/etcd-server.ts";
import { createFastClock } from "../../support/fast-clock.ts";

const AUTO = ["--auto-compaction-mode=periodic", "--auto-compaction-retention=1s"];

/** A server with the user that docs/operating/etcd.md describes. */
async function startWithRole(options: EtcdServerOptions = {}): Promise<EtcdServer> {
  const server = await startEtcd({ line: "next", auth: true, ...options });
  await server.ctl("role", "add", "etask");
  await server.ctl("role", "grant-permission", "etask", "--prefix=true", "readwrite", "shop/");
  await server.ctl("user", "add", "etask:s3cret");
  await server.ctl("user", "grant-role", "etask", "etask");
  return server;
}

const urlOfRole = ({ endpoint }: EtcdServer) =>
  `etcd://etask:s3cret@127.0.0.1:${endpoint.port}/shop`;

function heard<Name extends keyof Events>(name: Name): Events[Name][] {
  const events: Events[Name][] = [];
  const listen = (event: unknown) => void events.push(event as Events[Name]);
  channel(name).subscribe(listen);
  onTestFinished(() => void channel(name).unsubscribe(listen));
  return events;
}

/** Does what a leading Beat does for the store's history, with minutes in seconds. */
async function compactUntil(url: string, factor: number, done: () => unknown): Promise<void> {
  await using store = await openStore(url);
  const ending = new AbortController();
  const world = { clock: createFastClock(factor), random: systemRandom };
  const loops = [
    runLoop("heartbeat", world, ending.signal, (ends) =>
      runHeartbeat({ ...world, store, leader: "me" }, ends),
    ),
    runLoop("compactor", world, ending.signal, (ends) =>
      runCompactor({ ...world, store, options: { compactionMs: 180_000 } }, ends),
    ),
  ];
  await expect.poll(done).toBeTruthy();
  ending.abort();
  await Promise.all(loops);
}

async function doctor(url: string): Promise<Record<string, unknown>[]> {
  await using sandbox = await makeSandbox(url);
  const { code, stdout, stderr } = await sandbox.etask("doctor", "--json");
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return jsonLines(stdout);
}

test("roles: a Beat that may not compact says so once, and the doctor what to do", async () => {
  await using server = await startWithRole();
  const url = urlOfRole(server);
  const failed = heard("etask:loop:failed");
  const denied = heard("etask:beat:compaction-denied");
  await compactUntil(url, 600, () => denied.length === 2);
  expect(denied.map(({ overdue }) => overdue)).toEqual([false, true]);
  // The next leader knows that it was said.
  const compacted = heard("etask:beat:compacted");
  const findings = await doctor(url);
  expect(findings[0]).toMatchObject({
    message: expect.stringMatching(/ runs 3\.\S+, leader, .* in use, quota 2048\.0 MiB$/),
  });
  expect(findings.find(({ check }) => check === "space")).toMatchObject({ level: "ok" });
  expect(findings.find(({ check }) => check === "history")).toMatchObject({
    level: "warning",
    message: expect.stringMatching(/nothing has compacted it.*--auto-compaction-retention=5m/),
    advice: expect.stringMatching(/auto-compaction.*root role/),
  });

  // The first way out: a user of its own for the Beat.
  await server.ctl("user", "add", "beat:t1cks");
  await server.ctl("user", "grant-role", "beat", "root");
  const own = url.replace("etask:s3cret", "beat:t1cks");
  await compactUntil(own, 600, () => compacted.length > 1);
  expect((await doctor(url)).filter(({ check }) => check === "history")).toEqual([]);
  expect({ denied: denied.length, failed }).toEqual({ denied: 2, failed: [] });
});

test("roles: a new namespace learns whether it may compact, and removes no history", async () => {
  await using server = await startWithRole();
  const url = urlOfRole(server);
  await server.ctl("put", "other", "1");
  await using store = await openStore(url);
  await ensureLayout(store, systemClock, []);
  const denied = heard("etask:beat:compaction-denied");
  await compactUntil(url, 600, () => denied.length === 2);
  const findings = await doctor(url);
  expect(findings.filter(({ check }) => check === "history" || check === "sharing")).toMatchObject([
    { level: "warning", code: "not-compacted" },
  ]);

  await server.ctl("user", "grant-role", "etask", "root");
  const shared = heard("etask:beat:history-shared");
  await compactUntil(url, 600, () => shared.length > 0);
  expect(await store.get("beat/compaction")).toBeUndefined();
  const [{ HashKV }] = JSON.parse(await server.ctl("endpoint", "hashkv", "--write-out=json"));
  expect(HashKV.compact_revision).toBe(-1);
});

test("roles: where etcd compacts by itself, nobody complains that the Beat may not", async () => {
  await using server = await startWithRole({ flags: AUTO });
  const url = urlOfRole(server);
  const failed = heard("etask:loop:failed");
  const denied = heard("etask:beat:compaction-denied");
  await using store = await openStore(url);
  // etcd keeps up to 2 s of history here, and the Beat asks for what is 4 s old.
  await compactUntil(url, 45, () => store.get("beat/compaction"));
  expect((await doctor(url)).find(({ check }) => check === "history")).toEqual({
    ...{ level: "ok", check: "history" },
    message:
      "the Beat's user lacks permission to compact the store, but something else compacts it",
  });
  expect({ denied, failed }).toEqual({ denied: [], failed: [] });
});

test("roles: a token that is lost is renewed, also to ask how full the store is", async () => {
  await using server = await startWithRole();
  await using store = await openStore(urlOfRole(server));
  expect(await store.upkeep?.usage()).toMatchObject({ quotaBytes: 2 * 1024 ** 3 });
  await server.ctl("auth", "disable");
  await server.ctl("auth", "enable");
  expect(await store.upkeep?.usage()).toMatchObject({ quotaBytes: 2 * 1024 ** 3 });
});

test("roles: a worker's measurement is fresh, although it comes from the metrics", async () => {
  await using server = await startWithRole();
  // By this clock, a cached answer never expires.
  await using store = await openStore(urlOfRole(server), {
    clock: { ...systemClock, monotonic: () => 0 },
  });
  const usedBytes = async () => (await store.upkeep?.usage({ fresh: true }))?.usedBytes ?? 0;
  const before = await usedBytes();
  await store.commit([{ guards: [], writes: [put("large", Buffer.alloc(1_000_000))] }]);
  await expect.poll(usedBytes).toBeGreaterThan(before + 900_000);
});
