import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { EpochStore } from "./epoch-store.ts";
import { DriverEpochs } from "./epochs.ts";
import { openMemoryStore } from "./memory/index.ts";
import { del, keyPresent } from "./part.ts";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as NodeJS.GCFunction;

test("commits that were answered do not wait for a full garbage collection", async () => {
  await using driver = await openMemoryStore({ clock: createVirtualClock() });
  const store = new EpochStore(Object.assign(driver, { epochs: new DriverEpochs(async () => {}) }));
  const [rounds, ballastBytes] = [20, 65_536];
  const commit = () => {
    // It stands for the values, whose Buffers the size of the heap does not count.
    const part = {
      guards: [keyPresent("k")],
      writes: [del("k")],
      ballast: Array(ballastBytes / 8).fill(0.5),
    };
    return store.commit([part]);
  };
  // This also moves the epoch to the old heap, as in a worker that has run for a while.
  collect();
  collect();
  const before = process.memoryUsage().heapUsed;
  for (let round = 0; round < rounds; round += 1) {
    // So many at once that a `Set` would replace its table while they are in it.
    await Promise.all(Array.from({ length: 10 }, commit));
    collect({ type: "minor" });
  }
  collect({ type: "minor" });
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(rounds * 2 * ballastBytes);
});
