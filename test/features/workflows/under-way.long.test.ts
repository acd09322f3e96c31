import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { TASK_STATES } from "../../../src/task/records/state.ts";
import { createWorld, type World } from "../../support/world.ts";

const done = defineSignal<string>("done");

/** An order that has packed, and waits until the box is away and somebody says that it has come. */
async function setup() {
  const world = createWorld();
  const calls: string[] = [];
  const pack = defineTask({
    name: "pack",
    retention: "1m",
    run: (order: string) => `${order} packed`,
  });
  const ship = defineTask({
    name: "ship",
    queue: "trucks",
    run: async (_box: string, ctx) => {
      calls.push("ship");
      await world.clock.sleep(1_000, ctx.signal);
      return "away";
    },
  });
  const order = defineTask({
    name: "order",
    queue: "orders",
    retention: "5m",
    run: async (name: string, ctx) => {
      calls.push("order");
      const box = await ctx.run(pack, name);
      return ctx.all([ctx.run(ship, box), ctx.waitFor(done)]);
    },
  });
  const app = await world.app([order, pack, ship]);
  await app.queues.pause("trucks");
  await app.createWorker({ queues: ["default", "orders", "trucks"] }).start();
  return { world, app, order, calls, [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
}

async function asleep({ world, app }: { world: World; app: App }, id = "o"): Promise<void> {
  await world.until(async () => (await app.tasks.get(`${id}/ship`))?.state === "pending");
  await world.until(async () => (await app.tasks.get(id))?.state === "scheduled");
}

const statesOf = async (app: App, prefix = "o") => {
  const { items } = await app.tasks.list({ prefix });
  return Object.fromEntries(items.map(({ id, state }) => [id, state]));
};

test("under way: a paused queue holds up its steps, and their task goes on after them", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o" });
  await asleep(s);
  await handle.signal(done, "yes");
  await s.world.clock.advance(600_000);
  expect(await statesOf(s.app)).toEqual({
    o: "scheduled",
    "o/pack": "succeeded",
    "o/ship": "pending",
  });
  await s.app.queues.resume("trucks");
  expect(await s.world.drive(handle.result())).toEqual(["away", "yes"]);
});

test("under way: a drain does not wait for it, and a purge leaves it and its steps", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o" });
  await asleep(s);
  await s.world.drive(s.app.queues.drain("orders", { timeout: "10s" }));
  await s.app.queues.resume("orders");
  for (const queue of ["orders", "trucks"]) {
    const purged = await s.app.queues.purge(queue, { confirm: queue, includeScheduled: true });
    expect(purged).toBe(0);
  }
  await s.app.queues.resume("trucks");
  await handle.signal(done, "yes");
  expect(await s.world.drive(handle.result())).toEqual(["away", "yes"]);
});

test("under way: it can be moved and looked at again, and its input stays", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o" });
  await asleep(s);
  await expect(handle.edit("boots")).rejects.toMatchObject({ code: "TASK_RUNNING" });
  const called = s.calls.length;
  await handle.reschedule("now");
  await s.world.until(() => s.calls.length > called);
  await asleep(s);
  await s.app.tasks.edit("o", { queue: "trucks", priority: 7 });
  await s.app.queues.resume("trucks");
  await handle.signal(done, "yes");
  expect(await s.world.drive(handle.result())).toEqual(["away", "yes"]);
  expect(await handle.state()).toMatchObject({ queue: "trucks", priority: 7, attempt: 1 });
  expect(s.calls.filter((call) => call === "ship")).toHaveLength(1);
});

test("under way: totalTimeout counts its pauses, and ends what is below it", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o", totalTimeout: "2m" });
  await asleep(s);
  const end = await s.world.drive(handle.settle());
  expect(end).toMatchObject({ state: "failed", error: { code: "ATTEMPT_TIMEOUT" } });
  await s.world.until(async () => (await statesOf(s.app))["o/ship"] === "cancelled");
});

test("under way: its unique key is taken until it has ended", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o", unique: "shoes" });
  await asleep(s);
  expect(await s.order.delay("shoes", { unique: "shoes" })).toMatchObject({ id: "o" });
  await s.app.queues.resume("trucks");
  await handle.signal(done, "yes");
  await s.world.drive(handle.result());
  expect(await s.order.delay("shoes", { unique: "shoes" })).toMatchObject({ created: true });
});

test("under way: its steps are kept as long as it is, and go with it", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o" });
  await asleep(s);
  // Longer than `pack` is kept by itself.
  await s.world.clock.advance(600_000);
  expect(Object.keys(await statesOf(s.app))).toEqual(["o", "o/pack", "o/ship"]);
  await s.app.queues.resume("trucks");
  await handle.signal(done, "yes");
  await s.world.drive(handle.result());
  await s.world.clock.advance(600_000);
  expect(await statesOf(s.app)).toEqual({});
  const { entries } = await s.world.store.range({ start: "", end: "~" });
  // The directory of lanes names the type `order`, and stays like its definition.
  const left = entries.map(({ key }) => key).filter((key) => /^(?!lane\/).*\/o/.test(key));
  expect(left).toEqual(["definition/order"]);
});

test("under way: bulk acts choose steps too, and say what is not allowed for them", async () => {
  await using s = await setup();
  const handle = await s.order.delay("shoes", { id: "o" });
  await asleep(s);
  const removed = await s.app.tasks.removeMany({ prefix: "o/", state: TASK_STATES });
  expect(removed).toMatchObject({ done: 0, skipped: 2 });
  await expect(s.app.tasks.retry("o/pack")).rejects.toMatchObject({ code: "TASK_HAS_PARENT" });
  await s.app.tasks.cancelMany({ prefix: "o/" });
  expect(await s.world.drive(handle.settle())).toMatchObject({
    state: "failed",
    error: { message: expect.stringContaining("ship") },
  });
});

test.each([
  ["cancelled", {}, (app: App) => app.tasks.cancel("o")],
  ["out of time", { totalTimeout: "1m" }, undefined],
])("under way: when it is %s, nothing below it is left open", async (_how, options, end) => {
  await using s = await setup();
  await s.order.delay("shoes", { id: "o", ...options });
  await asleep(s);
  await expect(s.app.tasks.remove("o")).rejects.toMatchObject({ code: "TASK_RUNNING" });
  await end?.(s.app);
  await s.world.until(async () => {
    const states = Object.values(await statesOf(s.app, "o/"));
    return states.every((state) => state === "succeeded" || state === "cancelled");
  });
  expect(s.calls).not.toContain("ship");
});

test("workflows: one that an older version runs once more is not removed at its old time", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "flow",
    retention: "1m",
    run: async (_input: undefined, ctx) => void (await ctx.step("a", () => 1)),
  });
  const app = await world.app([task]);
  const worker = app.createWorker();
  await worker.start();
  const handle = await task.delay(undefined, { id: "f" });
  await world.drive(handle.result());
  await world.drive(worker.stop());
  // It writes the state without the entry that says when the workflow goes, which it does not see.
  const state = { state: "pending", attempt: 1, at: world.clock.now(), generation: 2, spent: 1 };
  const position = { queue: "default", priority: 5, sequence: "01J00000000000000000000000" };
  const writes = [put(taskKey("f", "state"), encodeRecord({ ...state, ...position }))];
  await world.drive(app.store.commit([{ guards: [], writes }]));
  await world.clock.advance(300_000);
  expect((await world.drive(handle.state())).state).toBe("pending");
  const { entries } = await world.drive(app.store.range(prefixRange("expire/"), { limit: 10 }));
  expect(entries.filter(({ key }) => key.endsWith("f"))).toEqual([]);
});
