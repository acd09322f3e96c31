import { expect, test } from "vitest";
import { commitBulk } from "../../../src/coordination/commit-bulk.ts";
import { readScale } from "../../../src/probe/scale.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readyRange } from "../../../src/task/keys/ready-keys.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

test("scale: workers are wanted for as many tasks as their limits let start", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, [
    { key: byTenant, running: 3 },
    { across: "database", running: 5 },
  ]);
  const { task: alone } = countingTask(world.clock, { key: byTenant, running: 2 }, "alone");
  const free = defineTask({ name: "free", run: () => {} });
  const app = await world.app([task, alone, free], { beat: false });
  const wanted = async () =>
    (await world.drive(readScale(app, "default", world.clock.now(), undefined))).tasks;
  const many = (tenant: string) => Array.from({ length: 50 }, () => ({ tenant }));
  await alone.delayMany(many("a"));
  expect(await wanted()).toBe(2);
  await alone.delay({ tenant: "b" });
  await alone.delay({ tenant: "c" }, { when: "idle" });
  expect(await wanted()).toBe(3);
  // Of three tenants with three each, five get a place in the database.
  for (const tenant of ["a", "b", "c"]) await task.delayMany(many(tenant));
  expect(await wanted()).toBe(3 + 5);
  await free.delayMany([undefined, undefined]);
  expect(await wanted()).toBe(3 + 5 + 2);
  await world.drive(app.limits.pause("alone"));
  expect(await wanted()).toBe(5 + 2);
});

test("scale: a worker stays for tasks that wait for a limit alone", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 3 });
  const app = await world.app([task], { beat: false });
  await task.delay({ tenant: "a" });
  await world.drive(app.limits.pause("order", "30s"));
  const scale = await world.drive(readScale(app, "default", world.clock.now(), undefined));
  expect(scale).toMatchObject({ waiting: 1, tasks: 1 });
  await app.queues.pause("default");
  const paused = await world.drive(readScale(app, "default", world.clock.now(), undefined));
  expect(paused.tasks).toBe(0);
});

async function expectExactScale(keys: number) {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 2 });
  const late = defineTask({ name: "late", run: () => {} });
  const app = await world.app([task, late], { beat: false });
  const scale = (soonMs?: number) =>
    world.drive(readScale(app, "default", world.clock.now(), soonMs));
  const inputs = Array.from({ length: keys }, (_, at) => ({ tenant: `t${at}` }));
  await world.drive(task.delayMany(inputs));
  expect(await scale()).toMatchObject({ tasks: keys, tasksExact: true });
  await world.drive(task.delayMany(inputs.slice(0, 100).flatMap((each) => [each, each, each])));
  expect(await scale()).toMatchObject({ tasks: keys + 100, waiting: keys + 300, tasksExact: true });
  await world.drive(late.delayMany(Array(1_100).fill(undefined), { in: "1m", queue: "other" }));
  await world.drive(late.delayMany([undefined, undefined], { in: "2m" }));
  expect(await scale(600_000)).toMatchObject({ tasks: keys + 102, soon: 2, tasksExact: true });
}

test("scale: of thousands of keys each task counts, and so does what comes due behind others", () =>
  expectExactScale(1_500));

test("scale: each task of 9,000 keys counts", { tags: "long" }, () => expectExactScale(9_000));

test("scale: more tasks than workers have places for are said to be at least so many", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, ready: 1 });
  const app = await world.app([task], { beat: false });
  await task.delay({ tenant: "one" });
  const { entries } = await world.store.range(readyRange("default"));
  const { key = "", value = new Uint8Array() } = entries[0] ?? {};
  // As many more in its line: what a task waits for is all that is read of it.
  for (let at = 10_000; at < 20_000; at += 1_000) {
    const keys = Array.from({ length: 1_000 }, (_, index) => `${key.slice(0, -5)}${at + index}`);
    const parts = keys.map((each): Part => ({ guards: [], writes: [put(each, value)] }));
    await world.drive(commitBulk(world.store, parts));
  }
  const scale = await world.drive(readScale(app, "default", world.clock.now(), undefined));
  expect(scale).toMatchObject({ tasks: 10_000, tasksExact: false, waiting: 10_001 });
});
