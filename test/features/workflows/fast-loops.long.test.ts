import { expect, test } from "vitest";
import { LoopHold } from "../../../src/task/changes/loop-hold.ts";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { testApp } from "../../../src/testing/index.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { createWorld } from "../../support/world.ts";

test.each([true, false])("a loop runs 300 rounds in testApp (sleeps: %s)", async (sleeps) => {
  const poll = defineTask({
    name: "poll",
    async run(page: number, ctx) {
      if (sleeps) await ctx.sleep("pause", "100ms");
      return page < 300 ? again(page + 1) : page;
    },
  });
  await using t = await testApp({ tasks: [poll], logger: false });
  expect(await t.run(poll, 1)).toBe(300);
});

test("a slow caller can signal and cancel a loop that never pauses", async () => {
  await using world = createWorld();
  const spin = defineTask({ name: "spin", run: (n: number) => again(n + 1) });
  const near = await world.app([spin], { decorate: laggingStore(world, { ms: 10 }) });
  const far = await world.app([], { decorate: laggingStore(world, { ms: 600 }) });
  await world.drive(near.createWorker().start());
  const task = await world.drive(spin.delay(1));
  const start = world.clock.now();
  await world.drive(far.tasks.signal(task.id, defineSignal<number>("tick"), 1));
  await world.drive(far.tasks.cancel(task.id));
  expect(await world.drive(task.settle())).toEqual({ state: "cancelled" });
  expect(world.clock.now() - start).toBeLessThan(10_000);
});

test("a caller that dies holds a loop for one lease, and fails no round", async () => {
  await using world = createWorld();
  const spin = defineTask({
    name: "spin",
    timeout: "1s",
    run: (n: number) => (n < 40 ? again(n + 1) : n),
  });
  const app = await world.app([spin]);
  const task = await spin.delay(1);
  const hold = new LoopHold(world.store, task.id);
  for (const round of [1, 2, 3, 4]) await hold.lost({ round });
  await app.createWorker().start();
  await world.clock.advance(8_000);
  expect(await task.state()).toMatchObject({ state: "running", round: 16 });
  expect(await world.drive(task.result())).toBe(40);
});
