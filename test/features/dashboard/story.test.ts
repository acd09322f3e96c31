/** What the dashboard's API says about how far a workflow is, in virtual time. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { chain } from "../../../src/canvas/index.ts";
import type { TaskAnswer, TaskList } from "../../../src/client/index.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/index.ts";
import { withoutFlags } from "../../../web/page-wording.ts";
import { createWorld, type World } from "../../support/world.ts";

/** A task's row in a list, which must agree with its page. */
async function rowOf(world: World, app: App, id: string) {
  const dashboard = createDashboard(app, { authorize: () => "all" });
  const get = async (path: string) =>
    (await world.drive(dashboard.fetch(new Request(`http://here/api/${path}`)))).json();
  const { rows } = (await get(`tasks?ids=${id}`)) as TaskList;
  const page = (await get(`task?id=${id}`)) as TaskAnswer;
  const { progress, shownPercent, step } = rows[0] ?? {};
  expect([page.shownPercent, page.step]).toEqual([shownPercent, step]);
  return { progress, shownPercent, step };
}

test("progress: a workflow shows its step, and the API keeps its estimate", async () => {
  await using world = createWorld();
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      await ctx.step("charge", () => {});
      await ctx.sleep("cool off", "1h");
      await ctx.step("ship", () => Promise.reject(new Error("No van")));
    },
  });
  const app = await world.app([order]);
  await app.createWorker().start();
  const handle = await order.delay(0, { id: "o1" });
  await world.until(async () => (await handle.state()).asleep === true);
  expect(await rowOf(world, app, "o1")).toEqual({ progress: 50, step: "cool off" });
  await world.drive(handle.settle());
  expect(await rowOf(world, app, "o1")).toEqual({ progress: expect.any(Number), step: "ship" });
});

test("progress: a map counts only its own tasks", async () => {
  await using world = createWorld();
  const wait = defineTask({ name: "wait", run: (ms: number) => world.clock.sleep(ms) });
  const batch = defineTask({
    name: "batch",
    run: async (_: unknown, ctx) => {
      for (const name of ["a", "b", "c", "d"]) await ctx.step(name, () => {});
      await ctx.sleep("before", "10s");
      await ctx.map(wait, [20_000, 60_000, 60_000, 60_000]);
      await ctx.sleep("after", "1h");
    },
  });
  const app = await world.app([batch, wait]);
  await app.createWorker({ concurrency: 8 }).start();
  await batch.delay(0, { id: "b" });
  await world.clock.advance(20_000);
  expect((await rowOf(world, app, "b")).shownPercent).toBe(0);
  await world.clock.advance(20_000);
  expect((await rowOf(world, app, "b")).shownPercent).toBe(25);
  await world.clock.advance(60_000);
  expect(await rowOf(world, app, "b")).toMatchObject({ shownPercent: undefined, step: "after" });
});

test("progress: a canvas and a reported percentage are shown, a lone detail has none", async () => {
  await using world = createWorld();
  const quick = defineTask({ name: "quick", run: (_: unknown) => 0 });
  const slow = defineTask({
    name: "slow",
    run: async (report: unknown, ctx) => {
      if (report === 40) ctx.progress(40);
      else ctx.progress({ file: "a" });
      await ctx.sleep("nap", "1h");
    },
  });
  const app = await world.app([quick, slow]);
  await app.createWorker().start();
  await slow.delay(40, { id: "own" });
  await slow.delay(0, { id: "detail" });
  await chain(quick, slow).delay(0, { id: "canvas" });
  await world.clock.advance(60_000);
  expect((await rowOf(world, app, "own")).shownPercent).toBe(40);
  expect((await rowOf(world, app, "detail")).shownPercent).toBeUndefined();
  expect((await rowOf(world, app, "canvas")).shownPercent).toBe(50);
});

test("a paused workflow names its step, and its replays are no snoozes", async () => {
  await using world = createWorld();
  let name = "charge";
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      await ctx.step(name, () => {});
      await ctx.sleep("cool off", "45s");
    },
  });
  const app = await world.app([order]);
  await app.createWorker({ awake: 0 }).start();
  const handle = await order.delay(0, { id: "o1" });
  await world.until(async () => (await handle.state()).asleep === true);
  name = "pay";
  await world.clock.advance(600_000);
  expect(await handle.state()).toMatchObject({ paused: true, snoozed: 0 });
  expect(await rowOf(world, app, "o1")).toMatchObject({ step: "charge", shownPercent: undefined });
  const marks = async () => (await app.tasks.tree("o1"))?.steps.map(({ diverged }) => diverged);
  expect(await marks()).toEqual([{ requested: "pay" }, undefined]);
  name = "charge";
  await world.drive(handle.result());
  expect(await marks()).toEqual([undefined, undefined]);
});

test.for([
  ["Pass --rerun STEP for each step.", "Use the command line to rerun each step."],
  [
    "For a new one, pass --rerun ok, and --rerun STEP for the step that asks.",
    "For a new one, use the command line to rerun ok, and the step that asks.",
  ],
  ["A cancel of o1 with --no-undo ends it", '"End without undos" on o1 ends it'],
  ["if it was: etask tasks resolve o1 --step STEP --result JSON", "if it was."],
  ["git: unknown option --rerun", "git: unknown option --rerun"],
] as const)("the page rewords only etask's flags: %s", ([text, shown]) => {
  expect(withoutFlags(text)).toBe(shown);
});
