import { array, asyncProperty, boolean, assert as check, constantFrom, record } from "fast-check";
import { expect, test } from "vitest";
import { LossyStore } from "../../../test/support/lossy-store.ts";
import { Traffic, TrafficStore } from "../../../test/system/cost/traffic.ts";
import { DriverEpochs } from "../../store/epochs.ts";
import { createMemoryStorage } from "../../store/memory/index.ts";
import { del, put, type Write } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { RangeOptions } from "../../store/store.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { ReadCache } from "./read-cache.ts";

const SMALL = new Uint8Array(1);
const LARGE = new Uint8Array(10_000);
const ALL = prefixRange("k");

async function setup() {
  const clock = createVirtualClock();
  const store = createMemoryStorage({ clock }).open();
  const epochs = new DriverEpochs(async () => {});
  const lossy = Object.defineProperty(new LossyStore(store), "epochs", { value: epochs });
  const traffic = new Traffic();
  const cache = new ReadCache(new TrafficStore(lossy, traffic), clock);
  const write = (...writes: Write[]) => store.commit([{ guards: [], writes }]);
  /** Compares a round of one read with the store, and returns the cost since the last round. */
  const round = async (range = ALL, options: RangeOptions = {}) => {
    const reading = cache.beginRound().then(() => cache.range(range, options));
    await clock.advance(10_000);
    expect(await reading).toEqual(await store.range(range, options));
    const cost = traffic.read();
    traffic.clear();
    return cost;
  };
  await write(put("other", SMALL));
  await round();
  await round();
  return { lossy, epochs, cache, write, round, [Symbol.asyncDispose]: () => store.close() };
}

test("read cache: every answer is the store's, whatever is written", async () => {
  const step = record({
    action: constantFrom("read", "read", "read", "put", "put", "delete"),
    key: constantFrom("k1", "k2", "k3", "k4"),
    size: constantFrom(1, 1_100),
    start: constantFrom("k", "k2"),
    end: constantFrom("k3", "l"),
    limit: constantFrom(1, 2, 9),
    count: boolean(),
  });
  const property = asyncProperty(array(step, { minLength: 30 }), async (steps) => {
    await using s = await setup();
    for (const { action, key, size, start, end, limit, count } of steps) {
      if (action === "read") await s.round({ start, end }, { limit, count });
      else await s.write(action === "put" ? put(key, new Uint8Array(size)) : del(key));
    }
  });
  await check(property, { numRuns: 25 });
});

test("read cache: a quiet round is one call, also after a key was overwritten", async () => {
  await using s = await setup();
  await s.write(put("k1", SMALL));
  await s.round(ALL, { count: true });
  await s.write(put("k1", LARGE), put("new", SMALL));
  expect(await s.round(ALL, { count: true })).toMatchObject({ calls: 1, counted: 0 });
});

test.each(["the last", "an earlier"])(
  "read cache: it sees %s commit if that is lost",
  async (which) => {
    await using s = await setup();
    s.lossy.loses = ({ key }) => key === "k1";
    await s.write(put("k1", SMALL));
    if (which === "an earlier") await s.write(put("other", SMALL));
    for (let n = 0; n < 6; n += 1) await s.round();
    expect((await s.round()).calls).toBe(1);
  },
);

test("read cache: no answer is older than the one before", async () => {
  await using s = await setup();
  s.lossy.loses = ({ key }) => key !== "other";
  await s.write(put("k1", SMALL), put("new", SMALL));
  await s.cache.get("new");
  const reading = s.cache.range(ALL);
  await s.write(put("other", SMALL));
  expect((await reading).entries).toHaveLength(1);
});

test("read cache: a busy store is not watched, and sends only the values that changed", async () => {
  await using s = await setup();
  await s.write(put("k1", LARGE), put("k2", SMALL));
  for (let round = 0; round < 9; round += 1) {
    for (let n = 0; n < 60; n += 1) await s.write(put("other", LARGE), put("k2", SMALL));
    const { bytes } = await s.round();
    if (round > 0) expect(bytes).toBeLessThan(100);
  }
});

test("read cache: no value outlasts its epoch", async () => {
  await using s = await setup();
  await s.write(put("k1", LARGE));
  await s.round();
  s.epochs.settle("lost", 2);
  expect((await s.round()).bytes).toBeGreaterThan(LARGE.length);
});
