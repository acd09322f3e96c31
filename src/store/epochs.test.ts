import { expect, test } from "vitest";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { DriverEpochs, tiedTo } from "./epochs.ts";
import { openMemoryStore } from "./memory/index.ts";
import { put } from "./part.ts";
import { createResolvingStore } from "./resolving-store.ts";

test("a part that is tied to an epoch is refused after its end, also as a copy", async () => {
  const clock = createVirtualClock();
  const epochs = new DriverEpochs(async () => {});
  const driver = Object.assign(await openMemoryStore({ clock }), { epochs });
  await using store = createResolvingStore(driver, { clock, random: createSeededRandom(1) });
  const plain = { guards: [], writes: [put("k", Buffer.from("1"))] };
  const tied = tiedTo(epochs.current, plain);
  expect(await store.commit([tied])).toMatchObject([{ applied: true }]);
  epochs.settle("lost", 1);
  expect(await store.commit([{ ...tied }])).toMatchObject([{ applied: false }]);
  expect(await store.commit([plain])).toMatchObject([{ applied: true }]);
});
