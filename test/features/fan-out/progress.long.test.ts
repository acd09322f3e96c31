import { expect, test } from "vitest";
import { chain, each } from "../../../src/canvas/index.ts";
import type { TaskHandle } from "../../../src/task/define/handle.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { reportsOf } from "../../support/reports.ts";
import { createWorld, type World } from "../../support/world.ts";

/** A task that takes as many seconds as its input says. */
function waitingTask({ clock }: World, name = "wait") {
  return defineTask({
    name,
    run: async (seconds: number, ctx) => {
      await clock.sleep(seconds * 1_000, ctx.signal);
      return seconds;
    },
  });
}

async function percentOf(handle: TaskHandle): Promise<number | undefined> {
  return (await handle.state()).progress?.percent;
}

/** The percentages that were stored never go back, and never say that all is done. */
function expectOneWay(world: World, id: string): readonly number[] {
  const percents = reportsOf(world, id).map(({ percent }) => percent);
  expect(percents).toEqual(percents.toSorted((a, b) => a - b));
  expect(percents.at(-1)).toBeLessThan(100);
  return percents;
}

test("progress of steps: a list shows how many of its tasks have ended", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  const app = await world.app([wait]);
  await app.createWorker({ concurrency: 20 }).start();
  // The last one is quick: what counts is how many have ended, not which.
  const handle = await each(wait).delay([90, 90, 60, 60, 60, 30, 30, 30, 30, 1]);
  const seen: (number | undefined)[] = [];
  for (const seconds of [5, 30, 30]) {
    await world.clock.advance(seconds * 1_000);
    seen.push(await percentOf(handle));
  }
  expect(seen).toEqual([10, 50, 80]);
  const { items } = await app.tasks.list({ state: "scheduled" });
  expect(items.map(({ id, progress }) => [id, progress?.percent])).toEqual([[handle.id, 80]]);
  await world.drive(handle.result());
  expect(await percentOf(handle)).toBe(100);
  expectOneWay(world, handle.id);
});

test("progress of steps: thousands of tasks on several workers make few writes", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  for (let host = 0; host < 4; host += 1) {
    const app = await world.app([wait]);
    await app.createWorker({ concurrency: 25 }).start();
  }
  const handle = await each(wait).delay(Array(1_000).fill(5));
  await world.clock.advance(27_000);
  const half = await percentOf(handle);
  expect(half).toBeGreaterThan(44);
  expect(half).toBeLessThan(56);
  await world.drive(handle.result());
  expect(expectOneWay(world, handle.id).length).toBeLessThan(120);
});

test("progress of steps: a chain knows what is still to come", async () => {
  await using world = createWorld();
  const [wait, again] = [waitingTask(world), waitingTask(world, "again")];
  const sum = defineTask({ name: "sum", run: (all: readonly number[]) => all.length });
  const app = await world.app([wait, again, sum]);
  await app.createWorker({ concurrency: 60 }).start();
  const lists = await chain(each(wait), each(again), sum).delay(Array(50).fill(20));
  const tasks = await chain(wait, again, again, again).delay(20);
  await world.clock.advance(25_000);
  expect(await percentOf(tasks)).toBe(25);
  // 50 of 101; workers count them to about a percent.
  expect(Math.abs(((await percentOf(lists)) ?? 0) - 49.5)).toBeLessThan(1);
  await world.drive(Promise.all([lists.result(), tasks.result()]));
  for (const { id } of [lists, tasks]) expectOneWay(world, id);
});

test("progress of steps: functions count while the task runs, pauses and signals as well", async () => {
  await using world = createWorld();
  const go = defineSignal("go");
  const task = defineTask({
    name: "kinds",
    run: async (_: unknown, ctx) => {
      const functions = ["one", "two", "three"].map((name, index) =>
        ctx.step(name, () => world.clock.sleep(10_000 * (index + 1))),
      );
      await ctx.all(functions);
      await ctx.sleep("a while", "10s");
      await ctx.waitFor(go);
    },
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay(undefined);
  await world.clock.advance(15_000);
  expect(await handle.state()).toMatchObject({ state: "running", progress: { percent: 33 } });
  await world.clock.advance(14_000);
  // As long as nothing ends, nothing is written.
  expect(expectOneWay(world, handle.id)).toHaveLength(2);
  await world.clock.advance(7_000);
  expect(await handle.state()).toMatchObject({ state: "scheduled", waitsFor: "a while" });
  const asleep = await percentOf(handle);
  expect(asleep).toBeGreaterThan(66);
  await world.until(async () => {
    const task = await handle.state();
    return task.asleep === true && task.waitsFor === "go";
  });
  expect(await percentOf(handle)).toBeGreaterThan(asleep as number);
  await handle.signal(go, undefined);
  await world.drive(handle.result());
  expectOneWay(world, handle.id);
});

test("progress of steps: what the handler reports itself stands", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  const task = defineTask({
    name: "reports",
    run: async (_: unknown, ctx) => {
      // A step, so it is said in the first attempt alone.
      await ctx.step("begin", () => ctx.progress(7, "begun"));
      await ctx.map(wait, [10, 20, 30, 40]);
      await ctx.step("clean up", () => world.clock.sleep(10_000));
    },
  });
  const app = await world.app([task, wait]);
  await app.createWorker({ concurrency: 10 }).start();
  const handle = await task.delay(undefined);
  for (const seconds of [5, 20, 20]) {
    await world.clock.advance(seconds * 1_000);
    expect((await handle.state()).progress).toMatchObject({ percent: 7, detail: "begun" });
  }
  await world.drive(handle.result());
  expect(reportsOf(world, handle.id)).toHaveLength(1);
});

test("progress of steps: what was reported before the first step stands, too", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  let calls = 0;
  const task = defineTask({
    name: "puts-itself-off",
    run: async (_: unknown, ctx) => {
      calls += 1;
      if (calls === 1) {
        ctx.progress(40);
        return snooze("10s");
      }
      return ctx.run(wait, 20);
    },
  });
  const app = await world.app([task, wait]);
  await app.createWorker({ concurrency: 10 }).start();
  const handle = await task.delay(undefined);
  await world.clock.advance(20_000);
  expect(await handle.state()).toMatchObject({ waitsFor: "wait", progress: { percent: 40 } });
  await world.drive(handle.result());
});

test("progress of steps: a handler goes on from what its steps came to before", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  const task = defineTask({
    name: "one-by-one",
    run: async (_: unknown, ctx) => {
      for (const name of ["a", "b", "c", "d"]) await ctx.run(wait, 10, { as: name });
    },
  });
  const app = await world.app([task, wait]);
  await app.createWorker({ concurrency: 10 }).start();
  const handle = await task.delay(undefined);
  await world.drive(handle.result());
  expect(expectOneWay(world, handle.id).map(Math.round)).toEqual([0, 50, 67, 75]);
});

test("progress of steps: what a generator gives is known before the first of it is done", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  const task = defineTask({
    name: "streams",
    run: async (_: unknown, ctx) => {
      await ctx.map(wait, Array(40).fill(5).values(), { open: 10 });
    },
  });
  const app = await world.app([task, wait]);
  await app.createWorker({ concurrency: 10 }).start();
  const handle = await task.delay(undefined);
  await world.clock.advance(8_000);
  expect(await percentOf(handle)).toBe(25);
  await world.drive(handle.result());
  expectOneWay(world, handle.id);
});

test("progress of steps: a quick workflow writes none but as it falls asleep", async () => {
  await using world = createWorld();
  const wait = waitingTask(world);
  const task = defineTask({
    name: "quick",
    run: async (_: unknown, ctx) => {
      for (const name of ["a", "b", "c"]) await ctx.step(name, () => name);
    },
  });
  const app = await world.app([task, wait]);
  await app.createWorker({ concurrency: 10 }).start();
  const functions = await task.delay(undefined);
  const list = await each(wait).delay([0.1, 0.1, 0.1, 0.1]);
  await world.drive(Promise.all([functions.result(), list.result()]));
  await world.clock.advance(5_000);
  expect(reportsOf(world, functions.id)).toEqual([]);
  expect(reportsOf(world, list.id).length).toBeLessThanOrEqual(2);
});
