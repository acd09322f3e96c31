/** One thread renews all leases of an open store. */
import type { Worker as Thread } from "node:worker_threads";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { type LeaseKeeper, startLeaseKeeper } from "../../../src/coordination/lease-keeper.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { makeDirectory } from "../../stores/embedded/directory.ts";

const RUNTIME = { clock: systemClock, random: systemRandom };

async function setup() {
  const folder = await makeDirectory();
  const store = await openStore(`embedded:${folder.directory}`);
  const threads: Thread[] = [];
  const keepers: LeaseKeeper[] = [];
  const note = (thread: Thread) => threads.push(thread);
  await new Promise(setImmediate);
  process.on("worker", note);
  onTestFinished(async () => {
    process.off("worker", note);
    await Promise.all(keepers.map((keeper) => keeper.stop()));
    await store.close();
    await folder[Symbol.asyncDispose]();
  });
  const keep = async (blockedKey?: string) => {
    const keeper = await startLeaseKeeper(new PassingStore(store), RUNTIME);
    keepers.push(keeper);
    const lease = await store.grant(120_000);
    // Renewed much more often than needed, so that no load lets it expire.
    keeper.keep({ ...lease, ttlMs: 150 }, 0, blockedKey);
    return keeper;
  };
  const running = () => threads.filter(({ threadId }) => threadId !== -1);
  return { store, threads, keep, running };
}

async function expectRenewed(keeper: LeaseKeeper): Promise<void> {
  const now = systemClock.monotonic();
  await expect.poll(() => keeper.lastAnsweredAt()).toBeGreaterThan(now);
}

test("leases share a thread, end one by one, and the last one ends the thread", async () => {
  const { store, threads, keep, running } = await setup();
  const [stopped, last] = await Promise.all([keep(), keep()]);
  await stopped.stop();
  const stoppedAt = stopped.lastAnsweredAt();
  await expectRenewed(last);
  await expectRenewed(last);
  expect(stopped.lastAnsweredAt()).toBe(stoppedAt);
  const waits = last.writeNow({ guards: [], writes: [put("last", new Uint8Array())] });
  for (const wait of waits) wait(60_000);
  expect(await store.get("last")).toBeDefined();
  expect(threads).toHaveLength(1);
  await last.stop();
  await expect.poll(running).toEqual([]);
});

test("a lease is renewed whether it comes during or after the stop of the last one", async () => {
  const { keep, running } = await setup();
  const first = await keep();
  const [, during] = await Promise.all([first.stop(), keep()]);
  await expectRenewed(during);
  await during.stop();
  await expectRenewed(await keep());
  await expect.poll(running).toHaveLength(1);
});

test("a thread that has died is replaced", async () => {
  const { store, threads, keep } = await setup();
  // Without a lease, the thread is in no transaction.
  const idle = await startLeaseKeeper(store, RUNTIME);
  await threads[0]?.terminate();
  const next = await keep();
  await idle.stop();
  await expectRenewed(next);
  expect(threads).toHaveLength(2);
});

test("each lease reports a blocked event loop", async () => {
  const { store, keep } = await setup();
  const keepers = await Promise.all([keep("blocked/a"), keep("blocked/b")]);
  const { revision } = await store.range(prefixRange("blocked/"));
  // A report takes seven rounds, and a round is as long as the pause between renewals.
  for (let round = 0; round < 20; round += 1) {
    const now = systemClock.monotonic();
    while (keepers.some((keeper) => keeper.lastAnsweredAt() < now)) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    }
  }
  const reported = new Set<string>();
  for await (const { events } of store.watch(prefixRange("blocked/"), { after: revision })) {
    for (const { key } of events) reported.add(key);
    if (reported.size === 2) break;
  }
  expect([...reported].sort()).toEqual(["blocked/a", "blocked/b"]);
});
