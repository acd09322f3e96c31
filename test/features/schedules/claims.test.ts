import { expect, test } from "vitest";
import type { ClaimOptions } from "../../../src/task/define/claim.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createScheduleWorld } from "../../support/schedules.ts";

/** A schedule of every 10 s whose task's definition makes a claim. */
async function setup(claim: ClaimOptions<{ node: string }>) {
  const task = defineTask({ name: "t", ...claim, run: (input: { node: string }) => input.node });
  const bundle = await createScheduleWorld([task]);
  const input = { node: "a" };
  await bundle.app.schedules.create("s", { task, input, every: "10s", overlap: "allow" });
  bundle.tick();
  return { ...bundle, task };
}

test("schedules: a task's own throttle holds for its schedules as for any call", async () => {
  await using s = await setup({ throttle: { key: ({ node }) => node, per: "25s" } });
  await s.world.clock.advance(45_000);
  expect(s.ticked("s")).toEqual([10, 40]);
  expect(s.skipped("s")).toEqual([
    [20, "throttle"],
    [30, "throttle"],
  ]);
  const joined = await s.task.delay({ node: "a" });
  expect(joined).toMatchObject({ id: s.idAt("s", 40), created: false });
  expect(await s.app.schedules.trigger("s")).toMatchObject({ id: joined.id, created: false });
  expect(await s.task.delay({ node: "b" })).toMatchObject({ created: true });
});

test("schedules: a task's own debounce takes in its schedules as any call", async () => {
  await using s = await setup({ debounce: { key: "k", wait: "15s", maxWait: "25s" } });
  const start = s.world.clock.now();
  const dueAfter = async () => {
    const { dueAt } = await s.app.tasks.handle(s.idAt("s", 10)).state();
    return ((dueAt?.getTime() ?? 0) - start) / 1_000;
  };
  await s.world.clock.advance(11_000);
  expect(await dueAfter()).toBe(25);
  const call = await s.task.delay({ node: "b" });
  expect(call).toMatchObject({ id: s.idAt("s", 10), enqueued: "replaced" });
  await s.world.clock.advance(10_000);
  expect(await dueAfter()).toBeCloseTo(35, 1);
  expect(s.skipped("s")).toEqual([[20, "debounce"]]);
  expect(await call.state()).toMatchObject({ input: { node: "a" } });
  expect(await s.app.schedules.trigger("s")).toMatchObject({ id: call.id, created: false });
});

test("schedules: what a schedule says to be unique goes before its task's own claim", async () => {
  await using s = await setup({ throttle: { key: "k", per: "1h" } });
  const own = { task: s.task, input: { node: "a" }, every: "10s", unique: "u" } as const;
  await s.app.schedules.create("own", { ...own, overlap: "allow" });
  await s.world.clock.advance(21_000);
  expect(s.skipped("own")).toEqual([[20, "unique"]]);
});

/** A schedule of every 10 s, whose task has a throttle of the same period. */
async function setupThrottled(catchUp: "last" | "1h" = "last") {
  const task = defineTask({ name: "t", throttle: { key: "k", per: "10s" }, run() {} });
  const bundle = await createScheduleWorld([task]);
  await bundle.app.schedules.create("s", { task, every: "10s", overlap: "allow", catchUp });
  const start = bundle.world.clock.now();
  /** Lets a Beat run for a moment, so many seconds after the start. */
  const handleAt = async (seconds: number) => {
    await bundle.world.clock.advance(start + seconds * 1_000 - bundle.world.clock.now());
    const ticker = bundle.tick();
    await bundle.world.clock.advance(1);
    await ticker.stop();
  };
  return { ...bundle, task, handleAt };
}

test("schedules: a throttle of the same period skips no tick, however the Beat's delay varies", async () => {
  await using s = await setupThrottled();
  for (const seconds of [10.9, 20.5, 30, 42, 50]) await s.handleAt(seconds);
  expect(s.ticked("s")).toEqual([10, 20, 30, 40, 50]);
  expect(await s.task.delay()).toMatchObject({ id: s.idAt("s", 50), created: false });
});

test("schedules: a caught-up run counts its throttle from its creation", async () => {
  await using s = await setupThrottled("1h");
  await s.handleAt(605);
  await s.handleAt(610);
  expect(s.ticked("s")).toEqual([10]);
  expect(s.skipped("s")).toHaveLength(60);
});

test("schedules: a triggered run counts its throttle from its creation", async () => {
  await using s = await setupThrottled();
  await s.world.clock.advance("3s");
  await s.app.schedules.trigger("s");
  await s.handleAt(10);
  expect(s.skipped("s")).toEqual([[10, "throttle"]]);
});
