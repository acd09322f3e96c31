import { expect, test } from "vitest";
import { openMemoryStore } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { LOST_RANGE, lostKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { runLostWorkers } from "./lost-workers.ts";

test("lost workers: their traces are kept for a week, the newest 200 of them", async () => {
  const clock = createVirtualClock();
  const store = await openMemoryStore({ clock });
  const count = async () => (await store.range(LOST_RANGE)).entries.length;
  for (let n = 0; n < 202; n += 1) {
    const value = encodeRecord({ at: clock.now() + n, count: 1, tasks: ["t"] });
    await store.commit([{ guards: [], writes: [put(lostKey(`w${n}`), value)] }]);
  }
  const ended = new AbortController();
  const random = createSeededRandom(1);
  const running = runLostWorkers({ store, clock, random }, ended.signal);
  await clock.advance(1);
  expect(await count()).toBe(200);
  expect(await store.get(lostKey("w1"))).toBeUndefined();
  await clock.advance(7 * 86_400_000 - 7_200_000);
  expect(await count()).toBe(200);
  await clock.advance(3 * 3_600_000);
  expect(await count()).toBe(0);
  ended.abort();
  await running;
});
