import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

test("clocks: one that is behind calls a handler once for a pause, and not again and again", async () => {
  await using world = createWorld();
  const behind = createWrongClock(world.clock);
  behind.skewMs = -60_000;
  let calls = 0;
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      calls += 1;
      await ctx.sleep("pause", "5s");
      return "over";
    },
  });
  const app = await world.app([flow], { beat: false });
  app.createBeat().start();
  const other = await world.app([flow], { clock: behind, beat: false });
  await other.createWorker().start();
  const task = await flow.delay(undefined);
  const from = world.clock.now();
  expect(await world.drive(task.result())).toBe("over");
  expect(calls).toBeLessThan(5);
  expect(world.clock.now() - from).toBeLessThan(10_000);
});
