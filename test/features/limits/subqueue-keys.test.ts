/** Looks at long lines read only keys. These are the cases in which keys would mislead them. */
import { expect, test } from "vitest";
import { whyLimit } from "../../../src/broker/why/why-limit.ts";
import { viewHeldWork } from "../../../src/broker/why/why-queue.ts";
import { defineTask } from "../../../src/index.ts";
import { readScale } from "../../../src/probe/scale.ts";
import { createWorld } from "../../support/world.ts";

const run = (_: number) => {};
const key = (number: number) => `customer-${number >> 1}`;
const numbers = (length: number) => Array.from({ length }, (_, number) => number);

test.each([6, 300])("line keys: %i delayed tasks wait since they were due", async (count) => {
  await using world = createWorld();
  const { clock } = world;
  const task = defineTask({ name: "sync", run, limit: { key, running: 1 } });
  const app = await world.app([task]);
  app.createBeat().start();
  const enqueuedAt = new Date(clock.now());
  await world.drive(task.delayMany(numbers(count), { in: "60s" }));
  await clock.advance(10_000);
  const since = new Date(clock.now());
  await world.drive(task.delayMany(numbers(120).map((number) => 2_000 + number)));
  await clock.advance(120_000);

  const { queues } = await world.drive(viewHeldWork(app.store, clock.now()));
  expect(queues).toMatchObject([
    { waiting: count + 120, oldestAt: enqueuedAt, waitingSince: since, held: [{ since }] },
  ]);
  const waiters = (await world.drive(whyLimit(app.store, clock.now(), "sync"))).first;
  expect(waiters.map((waiter) => waiter.since)).toEqual(Array(10).fill(since));
});

test("line keys: tasks keep their own limit after it has become a rate limit", async () => {
  await using world = createWorld();
  const before = defineTask({ name: "sync", run, limit: { key, running: 1 } });
  await world.app([before]);
  await world.drive(before.delayMany(numbers(200)));
  const app = await world.app([defineTask({ name: "sync", run, limit: { key, starts: "5/1d" } })]);
  expect(await world.drive(app.limits.get("sync"))).toMatchObject({ kind: "starts" });
  const scale = await world.drive(readScale(app, "default", world.clock.now(), undefined));
  expect(scale.tasks).toBe(100);
});

test("line keys: each task's cost counts for a budget", async () => {
  await using world = createWorld();
  const limit = { key, starts: "10/1d", cost: () => 6 } as const;
  const task = defineTask({ name: "ask", run, limit });
  const app = await world.app([task]);
  await world.drive(task.delayMany(numbers(200)));
  const scale = await world.drive(readScale(app, "default", world.clock.now(), undefined));
  expect(scale.tasks).toBe(100);
});

test("line keys: the types that share a paused limit are named", async () => {
  await using world = createWorld();
  const limit = { across: "api", key, running: 1 };
  const tasks = ["sync", "export"].map((name) => defineTask({ name, run, limit }));
  const app = await world.app(tasks);
  await world.drive(app.limits.pause("api"));
  await world.drive(app.createWorker({ idle: false }).start());
  for (const [at, task] of tasks.entries()) {
    await world.drive(task.delayMany(numbers(200).map((number) => number + 1_000 * at)));
    await world.clock.advance(20_000);
  }
  const { queues } = await world.drive(viewHeldWork(app.store, world.clock.now()));
  expect(queues[0]?.held.map(({ count, names }) => [count, names.toSorted()])).toEqual([
    [400, ["export", "sync"]],
  ]);
});
