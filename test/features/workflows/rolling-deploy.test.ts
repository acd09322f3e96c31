import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { startRelease } from "../../support/start-release.ts";
import { createWorld, type World } from "../../support/world.ts";

const orderWith = (step: string) =>
  defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await ctx.step(step, () => {});
      await ctx.sleep("packing", "10s");
    },
  });

const good = () => [orderWith("charge")];
const bad = () => [orderWith("bill")];

/** Orders that the good code has begun, and whose sleep is over. No worker is left. */
async function beginOrders(world: World, count: number) {
  const order = orderWith("charge");
  const { app, worker } = await startRelease(world, [order]);
  const handles = await world.drive(order.delayMany(Array(count).fill(undefined)));
  await world.clock.advance("1s");
  await world.drive(worker.stop());
  await world.clock.advance("10s");
  const succeeded = async () => {
    const views = await Promise.all(handles.map(({ id }) => app.tasks.get(id)));
    return views.filter((view) => view?.state === "succeeded").length;
  };
  return { handles, succeeded };
}

/** Orders that are paused, and whose next replay is `delay` away. No worker is left. */
async function pauseOrders(world: World, count: number, delay: "4m" | "1h" = "4m") {
  const orders = await beginOrders(world, count);
  using pauses = noteEvents("etask:task:paused");
  const { worker } = await startRelease(world, bad());
  await world.until(() => pauses.seen.length >= count);
  await world.drive(worker.stop());
  await world.drive(Promise.all(orders.handles.map((each) => each.reschedule({ in: delay }))));
  return orders;
}

const pausedEntries = async ({ store }: World) =>
  (await store.range(prefixRange("paused/"))).entries;

test("rolling deploy: a starting worker wakes 100 paused workflows per second", async () => {
  await using world = createWorld();
  const { succeeded } = await pauseOrders(world, 120);
  await startRelease(world, good());
  await world.clock.advance(800);
  expect(await succeeded()).toBe(100);
  await world.clock.advance(800);
  expect(await succeeded()).toBe(120);
  expect(await pausedEntries(world)).toEqual([]);
});

test.each([
  ["of another type", [defineTask({ name: "mail", run() {} })], "default", "4m"],
  ["in another queue", good(), "other", "4m"],
  ["that an operator has postponed", good(), "default", "1h"],
] as const)("rolling deploy: a workflow %s is not woken", async (_, tasks, queue, delay) => {
  await using world = createWorld();
  await pauseOrders(world, 1, delay);
  await startRelease(world, tasks, { queues: [queue] });
  await world.clock.advance("2s");
  expect(await pausedEntries(world)).toHaveLength(1);
});

test("rolling deploy: paused workflows reach the one worker in five that fits", async () => {
  await using world = createWorld();
  const { succeeded } = await beginOrders(world, 20);
  for (const tasks of [bad(), bad(), bad(), bad(), good()]) await startRelease(world, tasks);
  await world.clock.advance("40s");
  expect(await succeeded()).toBe(20);
});

test("rolling deploy: the backoff is shorter only while releases differ", async () => {
  await using world = createWorld();
  await beginOrders(world, 1);
  using pauses = noteEvents("etask:task:paused");
  await startRelease(world, bad(), { release: "2" });
  const { worker } = await startRelease(world, bad(), { release: "3" });
  await world.clock.advance("1m");
  expect(pauses.seen.at(-1)?.delayMs).toBeGreaterThan(2_000);
  expect(pauses.seen.at(-1)?.delayMs).toBeLessThan(6_000);
  await world.drive(worker.stop());
  await world.clock.advance("10s");
  expect(pauses.seen.at(-1)?.delayMs).toBeGreaterThan(30_000);
});

test("rolling deploy: a divergence is a finding only after five minutes", async () => {
  await using world = createWorld();
  await beginOrders(world, 5);
  using pauses = noteEvents("etask:task:paused");
  await startRelease(world, bad(), { release: "2" });
  await world.clock.advance("295s");
  expect(await world.drive(diagnose(world.store, world.clock))).toEqual([]);
  expect(pauses.seen.at(-1)).toMatchObject({ routine: true });
  await world.clock.advance("15s");
  expect(await world.drive(diagnose(world.store, world.clock))).toMatchObject([{ level: "error" }]);
  await world.until(() => pauses.seen.some(({ routine }) => !routine));
});
