import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { realAs, systemClock } from "../base/time/clock.ts";
import { systemRandom } from "../base/values/random.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { openStore } from "../store/open-store.ts";
import { startLeaseKeeper } from "./lease-keeper.ts";

test("a thread that cannot open its store says why, and nobody waits for its end", async () => {
  // No timer fires, so a wait for the end of the thread would never end.
  const clock = realAs(systemClock, { ...systemClock, after: () => () => {} });
  const world = { clock, random: systemRandom };
  const store = { ...createMemoryStorage().open(), url: "etcd://127.0.0.1:not-a-port" };
  const starting = startLeaseKeeper(store, world);
  await expect(starting).rejects.toMatchObject({
    code: "STORE_UNAVAILABLE",
    cause: { message: expect.stringContaining("not-a-port") },
  });
});

test("a lease that is gone ends no other lease of its thread", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-leases-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  await using store = await openStore(`embedded:${folder}/store`, { inline: true });
  const keep = async () => {
    const keeper = await startLeaseKeeper(store, { clock: systemClock, random: systemRandom });
    const lease = await store.grant(120_000);
    keeper.keep({ ...lease, ttlMs: 150 }, 0);
    return { ...keeper, lease, [Symbol.asyncDispose]: keeper.stop };
  };
  await using revoked = await keep();
  await using other = await keep();
  await store.revoke(revoked.lease.id);
  await revoked.gone;
  const goneAt = systemClock.monotonic();
  await expect.poll(other.lastAnsweredAt).toBeGreaterThan(goneAt);
});
