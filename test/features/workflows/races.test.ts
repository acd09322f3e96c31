import { expect, test } from "vitest";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

const late = (world: World) =>
  defineTask({ name: "late", run: (_: number, ctx) => world.clock.sleep(600_000, ctx.signal) });

test("races: the tasks that lose are cancelled at once, and the handler goes on", async () => {
  await using world = createWorld();
  const slow = late(world);
  const quick = defineTask({ name: "quick", run: () => "quick" });
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      const won = await ctx.race([
        ctx.run(slow, 0),
        ctx.map(slow, [1, 2, 3], { as: "many" }),
        ctx.run(quick, undefined),
      ]);
      await ctx.sleep("rest", "10s");
      return won;
    },
  });
  const app = await world.app([slow, quick, flow]);
  await app.createWorker({ concurrency: 10 }).start();
  const task = await flow.delay(undefined, { id: "f" });
  const losers = async () => (await app.tasks.list({ prefix: "f/", name: "late" })).items;
  await world.until(async () => {
    const states = (await losers()).map(({ state }) => state);
    return states.length === 4 && states.every((state) => state === "cancelled");
  });
  expect((await task.state()).state).not.toBe("succeeded");
  expect(await world.drive(task.result())).toBe("quick");
});

test("races: a step that somebody else waits for is not given up", async () => {
  await using world = createWorld();
  const slow = defineTask({
    name: "slow",
    run: () => world.clock.sleep(60_000).then(() => "slow"),
  });
  const stop = defineSignal("stop");
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      const one = ctx.run(slow, undefined);
      const heard = one.then((result) => `heard ${result}`);
      const first = await ctx.race([one, ctx.sleep("short", "1s"), ctx.waitFor(stop)]);
      return [first ?? "nothing", await heard];
    },
  });
  const app = await world.app([slow, flow]);
  await app.createWorker({ concurrency: 10 }).start();
  const task = await flow.delay(undefined);
  expect(await world.drive(task.result())).toEqual(["nothing", "heard slow"]);
});
