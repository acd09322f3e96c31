import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask, type Order, permitsIn } from "./support.ts";

test("limits: a task that waits for its steps leaves its place to them", async () => {
  await using world = createWorld();
  const limit = { across: "machine", running: 2 };
  const { task: part, most } = countingTask(world.clock, limit, "part");
  const whole = defineTask<Order>({
    name: "whole",
    limit,
    run: async ({ tenant }, ctx) => {
      await ctx.run(part, { tenant }, { as: "first" });
      await ctx.sleep("pause", "1m");
      await ctx.all([
        ctx.run(part, { tenant }, { as: "second" }),
        ctx.run(part, { tenant }, { as: "third" }),
      ]);
      return "done";
    },
  });
  const app = await world.app([whole, part]);
  await app.createWorker({ concurrency: 10 }).start();
  const handles = await whole.delayMany(["a", "b", "c", "d"].map((tenant) => ({ tenant })));
  const results = await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(results).toEqual(["done", "done", "done", "done"]);
  expect([...most.values()].every((count) => count <= 2)).toBe(true);
  expect(permitsIn(world)).toEqual([]);
});

test("limits: a step cannot need what its task keeps until it has ended", async () => {
  await using world = createWorld();
  const limit = { across: "order", key: byTenant, unfinished: 1 };
  const { task: part } = countingTask(world.clock, limit, "part");
  const whole = defineTask<Order>({
    name: "whole",
    limit,
    run: (order, ctx) => ctx.run(part, order),
  });
  const app = await world.app([whole, part]);
  await app.createWorker({ concurrency: 10 }).start();
  const handle = await whole.delay({ tenant: "a" });
  await expect(world.drive(handle.result())).rejects.toThrow("needs the limit order");
  expect(permitsIn(world)).toEqual([]);
});

test("limits: tasks of a schedule have them, too", { tags: "long" }, async () => {
  await using world = createWorld();
  const { task, most, order } = countingTask(world.clock, { key: byTenant, running: 1 });
  const app = await world.app([task]);
  const input = { tenant: "a", ms: 90_000 };
  const options = { task, input, every: "1m", overlap: "allow" } as const;
  await world.drive(app.schedules.create("minutely", options));
  await app.createWorker({ concurrency: 10 }).start();
  await world.until(() => order.length === 4);
  expect(most.get("a")).toBe(1);
});

test("limits: a handler that stands at a step when its time is over has ended with that", async () => {
  await using world = createWorld();
  const order: string[] = [];
  const task = defineTask<number>({
    name: "deaf",
    limit: { running: 1 },
    timeout: { soft: "1s", hard: "2s" },
    run: async (ms, ctx) => {
      order.push(ctx.id);
      await ctx.step("work", () => new Promise<void>((resolve) => world.clock.after(ms, resolve)));
      await ctx.step("more", () => void order.push("more"));
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  for (const id of ["first", "second"]) {
    const handle = await task.delay(10_000, { id });
    await world.until(async () => (await handle.state()).state === "failed");
    expect(permitsIn(world)).toEqual(["permit/deaf/#0"]);
    await world.until(() => permitsIn(world).length === 0);
  }
  await world.drive((await task.delay(0, { id: "third" })).result());
  expect(order).toEqual(["first", "second", "third", "more"]);
});

test("limits: a handler that comes to a step after its time was over has ended with that", async () => {
  await using world = createWorld();
  const task = defineTask<void>({
    name: "deaf",
    limit: { running: 1 },
    timeout: { soft: "1s", hard: "2s" },
    run: async (_, ctx) => {
      await new Promise<void>((resolve) => world.clock.after(10_000, resolve));
      await ctx.step("late", () => {});
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  const handle = await task.delay();
  await world.until(async () => (await handle.state()).state === "failed");
  expect(permitsIn(world)).toEqual(["permit/deaf/#0"]);
  await world.until(() => permitsIn(world).length === 0);
});
