import { expect, test } from "vitest";
import { runKeeper } from "../../../src/beat/keeper.ts";
import { runSweeper } from "../../../src/beat/sweeper.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { isHeartbeatKey } from "../../../src/task/keys/keyspace.ts";
import { decodeExpire } from "../../../src/task/records/decode.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { TroubledStore, troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const MINUTE = 60_000;
const inputs = Array.from({ length: 200 }, (_, n) => ({ n }));

/** A world with a worker and without a Beat. */
async function setup(world: World) {
  const quick = defineQuickTask("quick");
  const { app, store: ofWorker } = await troubledApp(world, [quick], { beat: false });
  await app.createWorker({ concurrency: 50 }).start();
  const store = new TroubledStore(world.storage.open());
  const during = async (ms: number, loop: typeof runSweeper) => {
    const ending = new AbortController();
    const running = loop({ ...world, store }, ending.signal);
    await world.clock.advance(ms);
    ending.abort();
    await running;
  };
  const keys = (prefix: string) => {
    const { entries } = world.storage.range(prefixRange(prefix), {});
    return entries.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
  };
  return { app, quick, store, ofWorker, during, keys };
}

test("shared expiry: tasks go without a read of theirs, by deletions alone", async () => {
  await using world = createWorld();
  const { quick, store, during, keys } = await setup(world);
  const handles = await quick.delayMany(inputs, { retention: "10m" });
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(keys("expire/").length).toBeLessThanOrEqual(inputs.length / 10);
  await during(9 * MINUTE, runSweeper);
  expect(keys("task/")).toHaveLength(2 * inputs.length);
  await during(3 * MINUTE, runSweeper);
  expect([...keys("task/"), ...keys("expire/"), ...keys("by/")]).toEqual([]);
  expect(store.reads.filter((key) => !/^(expire\/|meta$)/.test(key))).toEqual([]);
  const writes = store.commits.flat().flatMap((part) => part.writes);
  expect(writes.every(({ op }) => op === "delete")).toBe(true);
});

test.each([
  ["before", "no"],
  ["after", "unknown"],
] as const)(
  "shared expiry: tasks go if the connection broke %s their ends' commit",
  async (at, applied) => {
    await using world = createWorld();
    const { quick, ofWorker, during, keys } = await setup(world);
    ofWorker.trouble = (parts) => {
      if (!writtenKeys(parts).some((key) => key.startsWith("expire/"))) return undefined;
      ofWorker.trouble = undefined;
      return { at, error: new StoreUnavailableError("The connection broke.", applied) };
    };
    const handles = await quick.delayMany(inputs.slice(0, 3), { retention: "10m" });
    await world.drive(Promise.all(handles.map((handle) => handle.result())));
    expect(ofWorker.trouble).toBeUndefined();
    await during(12 * MINUTE, runSweeper);
    expect([...keys("task/"), ...keys("expire/")]).toEqual([]);
  },
);

test("shared expiry: a task that was retried, removed or made anew is not swept by it", async () => {
  await using world = createWorld();
  const { app, quick, during, keys } = await setup(world);
  const ids = ["retried", "removed", "anew", "waiting", "untouched"];
  const first = await quick.delayMany(inputs.slice(0, ids.length), ({ n }) => ({
    id: ids[n] as string,
    retention: "10m",
  }));
  await world.drive(Promise.all(first.map((handle) => handle.result())));
  expect(keys("expire/")).toHaveLength(1);
  await world.clock.advance(5 * MINUTE);
  const retried = await first[0]?.retry();
  for (const id of ["removed", "anew", "waiting"]) await app.broker.remove(id);
  const anew = await quick.delay({ n: 1 }, { id: "anew", retention: "10m" });
  await quick.delay({ n: 1 }, { id: "waiting", in: "1h" });
  await world.drive(Promise.all([retried?.result(), anew.result()]));
  await during(7 * MINUTE, runSweeper);
  const left = keys("task/").filter((key) => key.endsWith("#spec"));
  expect(left).toEqual(["task/anew#spec", "task/retried#spec", "task/waiting#spec"]);
  await during(6 * MINUTE, runSweeper);
  expect(keys("task/")).toEqual(["task/waiting#spec"]);
  expect(keys("expire/")).toEqual([]);
});

test("shared expiry: tasks that end together and are kept for different times go at theirs", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { quick, during, keys } = await setup(world);
  const handles = await quick.delayMany(inputs, ({ n }) => ({ retention: (n % 3) * 10 * MINUTE }));
  // What is kept for no time may be gone before anybody asks for its result.
  await world.drive(Promise.allSettled(handles.map((handle) => handle.result())));
  await world.clock.settle();
  const left = () => keys("task/").filter((key) => key.endsWith("#spec")).length;
  expect(left()).toBe(133);
  await during(12 * MINUTE, runSweeper);
  expect(left()).toBe(66);
  await during(10 * MINUTE, runSweeper);
  expect([...keys("task/"), ...keys("expire/")]).toEqual([]);
});

test("shared expiry: a queue that may keep only so many keeps exactly those", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { app, quick, during, keys } = await setup(world);
  const run = async () => {
    const handles = await quick.delayMany(inputs);
    await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  };
  await run();
  await world.drive(app.queues.set("default", { keep: { count: 70 } }));
  await during(MINUTE, runKeeper);
  const kept = keys("task/").filter((key) => key.endsWith("#spec")).length;
  // What was written before the limit goes as it was written.
  expect(kept).toBeLessThanOrEqual(70);
  expect(kept).toBeGreaterThan(70 - 31);
  const listed = world.storage
    .range(prefixRange("expire/"), {})
    .entries.flatMap(({ key, value }) =>
      isHeartbeatKey(key) ? [] : (decodeExpire(value).ids ?? []),
    );
  expect(listed).toHaveLength(kept);
  await run();
  await during(MINUTE, runKeeper);
  expect(keys("task/").filter((key) => key.endsWith("#spec"))).toHaveLength(70);
});
