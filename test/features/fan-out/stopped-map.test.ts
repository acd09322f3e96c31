/** What readers see of a workflow whose `ctx.map` a failure has stopped. */
import { expect, test } from "vitest";
import { followedTask } from "../../../src/dashboard/feed/customer-view.ts";
import { defineTask } from "../../../src/index.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Two items run at once. Each takes so many seconds, and fails if the number is negative. */
async function roll(world: World, items: number[], failures: "stop" | "collect", awake = 0) {
  const renew = defineTask({
    name: "renew",
    limit: { across: "renewals", unfinished: 2 },
    run: async (seconds: number, ctx) => {
      await ctx.sleep("work", Math.abs(seconds) * 1_000);
      if (seconds < 0) throw new Error("not up");
    },
  });
  const rollout = defineTask({
    name: "rollout",
    run: async (_: null, ctx) => {
      await ctx.map(renew, items, { failures }).catch(() => ctx.sleep("cool down", "1h"));
    },
  });
  const app = await world.app([rollout, renew]);
  await app.createWorker({ concurrency: 5, awake }).start();
  const handle = await rollout.delay(null, { id: "r" });
  const seen = async () => {
    const stored = (await readTask(app.store, "r")) as StoredTask;
    const { percent, statusText } = followedTask(stored, { until: 0, result: false });
    const why = (await app.tasks.why("r")).reasons[0].text;
    return { stopping: (await handle.state()).stopping, percent, statusText, why };
  };
  return { app, seen };
}

test.each([0, 600_000])("stopped map: with awake %i, it makes no progress", async (awake) => {
  await using world = createWorld();
  const { seen } = await roll(world, [-5, 30, 5, 5], "stop", awake);
  await world.clock.advance(15_000);
  expect(await seen()).toEqual({
    stopping: true,
    percent: 0,
    statusText: "Stopping",
    why: expect.stringMatching(/^It is stopping after a failure: no further task starts/),
  });
  // The handler has caught the failure, and one of five steps has succeeded.
  await world.clock.advance(25_000);
  const { stopping, percent } = await seen();
  expect(stopping).toBeUndefined();
  expect(percent).toBeGreaterThanOrEqual(20);
  expect(percent).toBeLessThanOrEqual(25);
});

test("stopped map: its tree counts a sleeping item as in progress", async () => {
  await using world = createWorld();
  const { app } = await roll(world, [-5, 30, 5, 5], "stop");
  await world.clock.advance(15_000);
  const [step] = (await app.tasks.tree("r"))?.steps ?? [];
  expect(step?.counts).toEqual({ failed: 1, cancelled: 2, scheduled: 1 });
  expect(step?.shownCounts).toEqual({ failed: 1, cancelled: 2, "in progress": 1 });
});

test("stopped map: one that collects its failures goes on, and counts them", async () => {
  await using world = createWorld();
  const { seen } = await roll(world, [-5, 30, 30, 30], "collect");
  await world.clock.advance(15_000);
  expect(await seen()).toMatchObject({ stopping: undefined, percent: 25 });
});
