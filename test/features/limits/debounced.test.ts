import { expect, test } from "vitest";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask, permitsIn } from "./support.ts";

test("limits: a task that stands for a later call is counted by the key of that one", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { key: byTenant, running: 1 });
  const app = await world.app([task]);
  const debounce = { key: "k", wait: "1s" };
  await task.delay({ tenant: "a" }, { debounce });
  const { created } = await task.delay({ tenant: "b", ms: 5_000 }, { debounce });
  expect(created).toBe(false);
  await app.createWorker().start();
  await world.until(() => order.length === 1);
  expect(order).toEqual(["b"]);
  expect(permitsIn(world)).toEqual(["permit/order/b#0"]);
});

test("limits: a later call takes another permit when the first one's was kept", async () => {
  await using world = createWorld();
  const { task, order } = countingTask(world.clock, { key: byTenant, unfinished: 1 });
  const app = await world.app([task]);
  await app.createBeat().start();
  const debounce = { key: "k", wait: "1s" };
  const { id } = await task.delay({ tenant: "a" }, { debounce });
  await world.until(async () => (await app.tasks.get(id))?.state === "pending");
  await (await app.tasks.take(id))?.release();
  expect(permitsIn(world)).toEqual(["permit/order/a#0"]);
  const { created } = await task.delay({ tenant: "b", ms: 5_000 }, { debounce });
  expect(created).toBe(false);
  expect(permitsIn(world)).toEqual([]);
  await app.createWorker().start();
  await world.until(() => order.length === 1);
  expect(permitsIn(world)).toEqual(["permit/order/b#0"]);
});
