import { expect, test } from "vitest";
import { prefixRange } from "../../../src/store/range.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore, troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

test("purge: removes what waits, leaves what runs, and what is delayed unless it is wanted", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const app = await world.app([held.task]);
  await app.createWorker({ concurrency: 1, queues: ["q"] }).start();
  await held.task.delay(undefined, { queue: "q" });
  await world.until(() => held.running() === 1);
  for (let n = 0; n < 450; n += 1) await app.tasks.enqueue("held", n, { queue: "q" });
  for (let n = 0; n < 5; n += 1) await app.tasks.enqueue("held", n, { queue: "q", in: "1h" });
  const moved = await app.tasks.enqueue("held", 1, { queue: "other", in: "1h" });
  await app.broker.update(moved.id, { queue: "q" });
  await app.tasks.enqueue("held", 1, { queue: "q-2" });
  await app.tasks.enqueue("held", 1, { queue: "q-2", in: "1h" });
  expect(await app.queues.purge("q", { confirm: "q" })).toBe(450);
  expect(await app.queues.purge("q", { confirm: "q", includeScheduled: true })).toBe(6);
  expect((await app.queues.get("q")).running).toBe(1);
  const { tasks } = await app.backend.list();
  expect(tasks.map(({ queue, state }) => `${queue} ${state}`).sort()).toEqual([
    "q running",
    "q-2 pending",
    "q-2 scheduled",
  ]);
});

test("purge: what becomes due meanwhile goes, too; what is enqueued meanwhile stays", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const held = Promise.withResolvers<void>();
  const app = await world.app([], {
    decorate: (inner) => {
      const store = new TroubledStore(inner);
      const range = store.range.bind(store);
      store.range = async (...given) => {
        if (given[0].start.startsWith("ready/") && given[1]?.limit !== 1) await held.promise;
        return range(...given);
      };
      return store;
    },
  });
  const producer = await world.app();
  for (let n = 0; n < 450; n += 1) await producer.tasks.enqueue("any", n, { queue: "q", in: "1m" });
  await producer.tasks.enqueue("any", 0, { queue: "q" });
  const beat = producer.createBeat();
  beat.start();
  await world.clock.advance(30_000);
  const purge = app.queues.purge("q", { confirm: "q", includeScheduled: true });
  await world.clock.settle();
  await producer.tasks.enqueue("any", 0, { queue: "q", id: "late" });
  await producer.tasks.enqueue("any", 0, { queue: "q", in: "1h", id: "late-and-delayed" });
  await world.until(async () => (await producer.queues.get("q")).waiting === 452);
  held.resolve();
  expect(await world.drive(purge)).toBe(451);
  const { tasks } = await producer.backend.list();
  expect(tasks.map(({ id }) => id)).toEqual(["late", "late-and-delayed"]);
});

test("purge: says how far it is, and ends early when it is told to", { tags: "long" }, async () => {
  await using world = createWorld();
  const task = defineTask({ name: "any", queue: "q", run: () => {} });
  const app = await world.app([task]);
  await task.delayMany(Array.from({ length: 3_000 }, () => undefined));
  const heard: number[] = [];
  const stop = new AbortController();
  const purge = app.queues.purge("q", {
    confirm: "q",
    signal: stop.signal,
    onProgress: (removed) => {
      heard.push(removed);
      if (removed >= 1_500) stop.abort(new Error("enough"));
    },
  });
  await expect(purge).rejects.toThrow("enough");
  const removed = heard.at(-1) ?? 0;
  expect(removed).toBeLessThan(3_000);
  expect((await app.queues.get("q")).waiting).toBe(3_000 - removed);
  const rest = app.queues.purge("q", { confirm: "q", onProgress: (count) => heard.push(count) });
  expect(await rest).toBe(3_000 - removed);
  expect(heard.at(-1)).toBe(3_000 - removed);
  expect((await app.backend.list()).tasks).toEqual([]);
});

test("purge: takes along all that belongs to a task, however it waits", async () => {
  await using world = createWorld();
  const app = await world.app([], { payloadBytesMax: 100_000 });
  const { revision: _, ...before } = await world.store.range(prefixRange(""));
  const options = { queue: "q", expiresIn: "2h", totalTimeout: "3h" } as const;
  const large = "x".repeat(10_000);
  for (const input of [1, large]) {
    await app.tasks.enqueue("any", input, { ...options, unique: `waits-${input === 1}` });
    await app.tasks.enqueue("any", input, {
      ...options,
      in: "1h",
      unique: `delayed-${input === 1}`,
    });
    const { id } = await app.tasks.enqueue("any", input, options);
    await app.broker.update(id, { priority: 9 });
  }
  expect(await app.queues.purge("q", { confirm: "q", includeScheduled: true })).toBe(6);
  const { entries } = await world.store.range(prefixRange(""));
  expect(entries.filter(({ key }) => !key.startsWith("lane/"))).toEqual(before.entries);
});

test("purge: does not read the scheduled tasks of a far larger queue", async () => {
  await using world = createWorld();
  const { app, store } = await troubledApp(world, [], { beat: false });
  await app.tasks.enqueueMany("any", Array(500).fill({}), { queue: "other", in: "1h" });
  await app.tasks.enqueueMany("any", Array(3).fill({}), { queue: "q", in: "2h" });
  const before = store.entriesRead;
  expect(await app.queues.purge("q", { confirm: "q", includeScheduled: true })).toBe(3);
  expect(store.entriesRead - before).toBeLessThan(30);
  expect(await app.queues.list()).toMatchObject([{ queue: "other", scheduled: 500 }]);
});

test("purge: without the queue's name once more removes nothing", async () => {
  await using world = createWorld();
  const app = await world.app();
  await app.tasks.enqueue("quick", 1, { queue: "q" });
  const { revision } = world.storage;
  const refused = { code: "INVALID_OPTIONS" };
  for (const options of [
    { confirm: "Q" },
    {},
    undefined,
    { confirm: "q", all: true },
    { confirm: "q", onProgress: 1 },
  ]) {
    const purge = app.queues.purge("q", options as { confirm: string });
    await expect(purge).rejects.toMatchObject(refused);
  }
  expect(world.storage.revision).toBe(revision);
});
