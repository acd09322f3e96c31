/** Who takes a task, with the features that the worlds of `sim/cluster` lack. */
import { expect, test } from "vitest";
import { batched, defineTask, type WorkerOptions } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { shardOf } from "../../../src/task/keys/ready-keys.ts";
import { createWorld, type World } from "../../support/world.ts";
import { costsOf } from "../../system/cost/fleet.ts";
import { Meter } from "../../system/cost/meter.ts";

/** Starts a worker for each of the options, on a connection with some latency. */
async function start(world: World, tasks: RegisteredTask[], all: readonly WorkerOptions[]) {
  const workers: { meter: Meter }[] = [];
  const decorate = (store: Store) => {
    const meter = new Meter(store, { travel: () => world.clock.sleep(2) });
    workers.push({ meter });
    return meter;
  };
  for (const options of all) {
    const app = await world.app(tasks, { beat: false, decorate });
    await world.drive(app.createWorker({ drain: 0, ...options }).start());
  }
  // The tasks are enqueued through the app that was opened last.
  const producer = await world.app(tasks);
  await world.clock.advance(5_000);
  costsOf(workers, 1);
  return { producer, costs: () => costsOf(workers, 1) };
}

const FOUR_SMALL = Array(4).fill({ concurrency: 1 });

test("turns: one task stops one idle task, not one in each worker", async () => {
  await using world = createWorld();
  const signals: AbortSignal[] = [];
  const scrub = defineTask({
    name: "scrub",
    when: "idle",
    preempt: true,
    run(_: number, { signal }) {
      signals.push(signal);
      return world.clock.sleep(600_000, signal);
    },
  });
  const mail = defineTask({ name: "mail", run: () => {} });
  await start(world, [scrub, mail], FOUR_SMALL);
  await scrub.delayMany([1, 2, 3, 4]);
  await world.until(() => signals.length === 4);
  await world.clock.advance(1_000);
  await world.drive((await mail.delay()).result());
  expect(signals.filter(({ aborted }) => aborted)).toHaveLength(1);
});

test("turns: an idle task does not wait for an owner that would never run it", async () => {
  await using world = createWorld();
  const scrub = defineTask({ name: "scrub", when: "idle", run: () => {} });
  await start(world, [scrub], [{ concurrency: 1 }, { concurrency: 8 }]);
  for (let round = 0; round < 8; round += 1) {
    const task = await scrub.delay();
    await world.clock.advance(250);
    expect((await task.state()).state).toBe("succeeded");
  }
});

test("turns: workers that gather a batch in their last slot do not race", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const index = batched({ name: "index" }, { size: 100, wait: "5s" }, (items: number[]) =>
    items.map(() => 1),
  );
  const { costs } = await start(world, [index], FOUR_SMALL);
  for (let round = 0; round < 30; round += 1) {
    await index.delay(round);
    await world.clock.advance(50);
  }
  expect(costs().refused).toBe(0);
});

test("turns: an urgent task that cannot start here causes no further searches", async () => {
  await using world = createWorld();
  const index = batched({ name: "index" }, { size: 100, wait: "20s" }, (items: number[]) =>
    items.map(() => 1),
  );
  const hold = defineTask({
    name: "hold",
    run: (_: null, ctx) => world.clock.sleep(60_000, ctx.signal),
  });
  const { producer, costs } = await start(world, [index, hold], [{}, {}]);
  await producer.queues.set("default", { concurrency: 1 });
  // The owner of an id takes it, so the urgent task lies in a shard of the full worker.
  const [first, ...others] = Array.from({ length: 50 }, (_, n) => `task-${n}`) as [string];
  const id = String(others.find((other) => shardOf(other) === shardOf(first)));
  await hold.delay(null, { id: first });
  await world.clock.advance(500);
  await index.delay(0);
  await world.clock.advance(4_000);
  await hold.delay(null, { id, priority: 9 });
  await world.clock.advance(2_000);
  costs();
  await index.delayMany([1, 2, 3, 4, 5, 6, 7, 8]);
  await world.clock.advance(2_000);
  expect(costs().reads).toBeLessThan(20);
});

test("turns: many keys do not race for the one permit of a limit that they share", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const call = defineTask({
    name: "call",
    limit: [
      { running: 3, key: (n: number) => String(n) },
      { across: "api", running: 1 },
    ],
    run: () => world.clock.sleep(100),
  });
  const { costs } = await start(world, [call], Array(6).fill({}));
  const handles = await call.delayMany(Array.from({ length: 30 }, (_, n) => n));
  // The first tasks arrive together, and find the permit free.
  await world.clock.advance(500);
  costs();
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(costs().refused).toBe(0);
});

test("turns: a batch is filled from the shards of a full worker", async () => {
  await using world = createWorld();
  const index = batched({ name: "index" }, { size: 10, wait: "5s" }, (items: number[]) =>
    items.map(() => 1),
  );
  const hold = defineTask({
    name: "hold",
    run: (_: null, ctx) => world.clock.sleep(60_000, ctx.signal),
  });
  await start(world, [index, hold], FOUR_SMALL.slice(2));
  const first = await index.delay(0);
  await world.clock.advance(50);
  await hold.delay(null);
  await world.clock.advance(50);
  await index.delayMany([1, 2, 3, 4, 5, 6, 7, 8, 9]);
  await world.clock.advance(250);
  expect((await first.state()).state).toBe("succeeded");
});

test("turns: an old idle task gets its permit beside one of a lower priority", async () => {
  await using world = createWorld();
  const scrub = defineTask({
    name: "scrub",
    when: "idle",
    preempt: true,
    limit: { running: 1 },
    run: (_: number) => world.clock.sleep(2_000),
  });
  const sweep = defineTask({
    name: "sweep",
    when: "idle",
    priority: 0,
    run: () => world.clock.sleep(5_000),
  });
  await start(world, [scrub, sweep], [{ concurrency: 3 }]);
  const handles = await scrub.delayMany([1, 2]);
  await world.clock.advance(500);
  await sweep.delayMany(Array.from({ length: 4 }));
  await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  expect((await handles[1]?.state())?.state).toBe("succeeded");
});

test("turns: an idle task does not wait for an owner with one slot left in its queue", async () => {
  await using world = createWorld();
  const scrub = defineTask({ name: "scrub", when: "idle", run: () => {} });
  const hold = defineTask({
    name: "hold",
    run: (_: null, ctx) => world.clock.sleep(600_000, ctx.signal),
  });
  const { producer } = await start(world, [scrub, hold], [{}, {}]);
  await producer.queues.set("default", { concurrency: 2 });
  await hold.delay(null);
  await world.clock.advance(500);
  for (let round = 0; round < 8; round += 1) {
    const task = await scrub.delay();
    await world.clock.advance(250);
    expect((await task.state()).state).toBe("succeeded");
  }
});

test("turns: an idle task does not wait for a candidate whose host has just got busy", {
  tags: "long",
}, async () => {
  for (let seed = 1; seed <= 4; seed += 1) {
    await using world = createWorld(seed);
    const scrub = defineTask({ name: "scrub", when: "idle", run: () => {} });
    let hasHeadroom = true;
    const busy = { idle: { probe: () => hasHeadroom } };
    await start(world, [scrub], [busy, busy, busy, {}]);
    hasHeadroom = false;
    await world.clock.advance(5_000);
    const task = await scrub.delay();
    await world.clock.advance(250);
    expect((await task.state()).state).toBe("succeeded");
  }
});

test.for([0, 1])("turns: after a slow spell, frozen worker %i is passed in 2 s", async (frozen) => {
  await using world = createWorld();
  const mail = defineTask({ name: "mail", run: () => {} });
  const travelMs = [2, 2];
  for (const index of [0, 1]) {
    const travel = () => world.clock.sleep(travelMs[index] as number);
    const decorate = (store: Store) => new Meter(store, { travel });
    const app = await world.app([mail], { beat: false, decorate });
    await world.drive(app.createWorker({ drain: 0 }).start());
  }
  await world.app([mail]);
  await world.clock.advance(5_000);
  travelMs.fill(800);
  await mail.delayMany(Array.from({ length: 8 }));
  await world.clock.advance(4_000);
  travelMs.fill(2);
  await world.clock.advance(10_000);
  travelMs[frozen] = 8_000;
  const task = await mail.delay();
  await world.clock.advance(2_000);
  travelMs.fill(2);
  expect((await task.state()).state).toBe("succeeded");
});

test.each([{}, { limit: { running: 1_000 } }])(
  "turns: a worker avoids a race only with a task of about the same age: %o",
  async (options) => {
    await using world = createWorld();
    const started: number[] = [];
    const work = defineTask({
      name: "work",
      ...options,
      run(minute: number) {
        started.push(minute);
        return world.clock.sleep(300 + Math.ceil(100 * world.random.next()));
      },
    });
    await world.app([work], { beat: false });
    const minutes = [...Array(60).keys()];
    for (const minute of minutes) {
      await work.delay(minute);
      await world.clock.advance(60_000);
    }
    await start(world, [work], FOUR_SMALL);
    await world.until(() => started.length === minutes.length);
    // Workers that have just started have not read all shards.
    const later = started.slice(8);
    expect(later).toEqual(later.toSorted((a, b) => a - b));
  },
);

test("turns: after its part of a long backlog, a worker takes that of a full one", async () => {
  await using world = createWorld();
  const started: string[] = [];
  const work = defineTask({
    name: "work",
    run(age: string, { signal }) {
      started.push(age);
      return world.clock.sleep(started.length === 1 ? 600_000 : 1, signal);
    },
  });
  const { producer } = await start(world, [work], [{ concurrency: 1 }, { concurrency: 1 }]);
  await producer.queues.pause("default");
  await world.clock.advance(1_000);
  await work.delayMany(Array(400).fill("old"));
  await world.clock.advance(60_000);
  await work.delayMany(Array(16).fill("new"));
  await producer.queues.resume("default");
  await world.until(() => started.includes("new"));
  // Its own part is about half. The order is approximate, so a few may be passed.
  expect(started.indexOf("new")).toBeGreaterThan(350);
});

test("turns: a batch in a queue's last slot takes a full peer's tasks by priority", async () => {
  await using world = createWorld();
  const batches: string[][] = [];
  const index = batched({ name: "index" }, { size: 12, wait: "1m" }, (items: string[]) => {
    batches.push(items);
    return items.map(() => null);
  });
  const hold = defineTask({
    name: "hold",
    run: (_: null, ctx) => world.clock.sleep(600_000, ctx.signal),
  });
  const { producer } = await start(world, [index, hold], [{}, {}]);
  await producer.queues.set("default", { concurrency: 1 });
  await hold.delay(null);
  await world.clock.advance(500);
  await index.delay("first");
  await world.clock.advance(5_000);

  await index.delayMany(Array(8).fill("urgent"), { priority: 9 });
  await world.clock.advance(3_000);
  await index.delayMany(Array(40).fill("later"), { priority: 0 });
  await world.until(() => batches.length > 0);
  expect(batches[0]?.filter((item) => item === "urgent")).toHaveLength(8);
});

test("turns: an urgent task that fits no batch does not stop the batches of peers", async () => {
  await using world = createWorld();
  const index = batched({ name: "index" }, { size: 20, wait: "10m" }, (items: null[]) => items);
  const mail = defineTask({ name: "mail", run: () => {} });
  const { producer } = await start(world, [index, mail], [{}, {}, {}]);
  await producer.queues.set("default", { concurrency: 1 });
  await index.delayMany(Array(18).fill(null));
  await world.clock.advance(500);
  const urgent = await mail.delay(undefined, { priority: 9 });
  await world.clock.advance(5_000);
  expect((await urgent.state()).state).toBe("pending");

  await index.delayMany(Array(90).fill(null));
  await world.clock.advance(5_000);
  expect((await urgent.state()).state).toBe("succeeded");
});
