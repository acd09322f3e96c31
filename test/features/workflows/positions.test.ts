import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

const OTHERS = 300;

/** A workflow of steps that come one after the other, and others that note when they ran. */
function stage({ clock }: World) {
  const ran: string[] = [];
  const step = defineTask({ name: "step", run: (n: number) => void ran.push(`step ${n}`) });
  const other = defineTask({
    name: "other",
    run: async () => {
      await clock.sleep(10);
      ran.push("other");
    },
  });
  const flow = defineTask({
    name: "flow",
    run: async (steps: number, ctx) => {
      for (let n = 0; n < steps; n += 1) await ctx.run(step, n, { as: `step-${n}` });
    },
  });
  const inputs = Array.from({ length: OTHERS }, () => undefined);
  return { ran, step, other, flow, inputs, tasks: [step, other, flow] };
}

test("places: what was begun is ended before what came later", async () => {
  await using world = createWorld();
  const { ran, other, flow, inputs, tasks } = stage(world);
  const app = await world.app(tasks);
  const task = await flow.delay(5);
  await world.clock.advance(10);
  await other.delayMany(inputs);
  await app.createWorker({ concurrency: 1 }).start();
  await world.drive(task.result());
  expect(ran.filter((each) => each === "other").length).toBeLessThan(OTHERS / 10);
});

test("places: the steps of an urgent workflow are as urgent, unless they say otherwise", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { ran, other, flow, inputs, step, tasks } = stage(world);
  const calm = defineTask({ name: "calm", priority: 1, run: () => void ran.push("calm") });
  const mixed = defineTask({
    name: "mixed",
    run: (_: undefined, ctx) => ctx.all([ctx.run(step, 9), ctx.run(calm, undefined)]),
  });
  const app = await world.app([...tasks, calm, mixed]);
  await other.delayMany(inputs);
  await world.clock.advance(10);
  const urgent = await flow.delay(3, { priority: 9 });
  const both = await mixed.delay(undefined, { priority: 8 });
  await app.createWorker({ concurrency: 1 }).start();
  await world.drive(urgent.result());
  expect(ran.length).toBeLessThan(OTHERS / 10);
  await world.drive(both.result());
  expect(ran.indexOf("step 9")).toBeLessThan(OTHERS / 10);
  expect(ran.indexOf("calm")).toBe(ran.length - 1);
});

test("places: the tasks of one step run in the order of its inputs", async () => {
  await using world = createWorld();
  const { ran, step, tasks } = stage(world);
  const many = defineTask({
    name: "many",
    run: async (_: undefined, ctx) => void (await ctx.map(step, Array(40).keys())),
  });
  const app = await world.app([...tasks, many]);
  const task = await many.delay(undefined);
  await app.createWorker({ concurrency: 1 }).start();
  await world.drive(task.result());
  expect(ran).toEqual(Array.from({ length: 40 }, (_, n) => `step ${n}`));
});

test("places: a workflow that goes on has not waited since it was enqueued, nor have its steps", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const later = defineTask({ name: "later", queue: "late", run: () => undefined });
  const slow = defineTask({
    name: "slow",
    run: async (_: undefined, ctx) => {
      await ctx.sleep("pause", "5m");
      await ctx.run(later, undefined);
    },
  });
  const app = await world.app([slow, later]);
  const task = await slow.delay(undefined);
  const waitMsOf = async (queue: string) => {
    await world.until(async () => (await app.queues.get(queue)).waiting === 1);
    const { waitingSince } = await app.queues.get(queue);
    return world.clock.now() - (waitingSince?.getTime() ?? 0);
  };
  const first = app.createWorker({ queues: ["default"] });
  await first.start();
  await world.until(async () => (await app.tasks.get(task.id))?.state === "scheduled");
  await world.drive(first.stop());
  app.createBeat().start();
  expect(await waitMsOf("default")).toBeLessThan(60_000);
  await app.createWorker({ queues: ["default"] }).start();
  expect(await waitMsOf("late")).toBeLessThan(60_000);
});
