import { expect, test } from "vitest";
import { systemClock } from "../base/time/clock.ts";
import { systemRandom } from "../base/values/random.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { startLeaseKeeper } from "./lease-keeper.ts";

test("a thread that cannot open its store says why, and nobody waits for its end", async () => {
  const world = { clock: systemClock, random: systemRandom };
  const store = { ...createMemoryStorage().open(), url: "etcd://127.0.0.1:not-a-port" };
  const startedAt = systemClock.monotonic();
  const starting = startLeaseKeeper(store, world);
  await expect(starting).rejects.toMatchObject({
    code: "STORE_UNAVAILABLE",
    cause: { message: expect.stringContaining("not-a-port") },
  });
  // The time that a living thread gets for its end.
  expect(systemClock.monotonic() - startedAt).toBeLessThan(5_000);
});
