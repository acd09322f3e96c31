/** The plan of a retry warns of every task with `atMostOnce` that may have done its work. */
import { expect, test } from "vitest";
import { defineTask } from "../../src/index.ts";
import { dropSessions } from "../support/sessions.ts";
import { troubledApp } from "../support/troubled-store.ts";
import { createWorld, type World } from "../support/world.ts";

/** A payout that waits for the bank until it is aborted. */
function definePayout({ clock }: World, atMostOnce = true) {
  const paid: number[] = [];
  const payout = defineTask({
    name: "payout",
    atMostOnce,
    limit: { running: 1 },
    run: async (amount: number, { signal }) => {
      paid.push(amount);
      await clock.sleep(3_600_000, signal);
    },
  });
  return { paid, payout };
}

test.each([
  [true, [expect.stringMatching(/reruns o\/first, which has atMostOnce and was interrupted/)]],
  [false, []],
])("retry plan: a running child that a failure cancelled, atMostOnce: %s", async (once, found) => {
  await using world = createWorld();
  const { paid, payout } = definePayout(world, once);
  const order = defineTask({
    name: "order",
    run: async (_: null, ctx) => {
      const first = ctx.run(payout, 1, { as: "first" });
      await ctx.sleep("wait", "1s");
      // It never gets the permit, so it is cancelled before it begins.
      const second = ctx.run(payout, 2, { as: "second" });
      await ctx.all([first, second, ctx.step("mail", () => Promise.reject(new Error("No mail.")))]);
    },
  });
  const app = await world.app([payout, order]);
  await app.createWorker().start();
  await world.drive((await order.delay(null, { id: "o" })).settle());
  await world.drive(app.tasks.handle("o/first").settle());
  expect(paid).toEqual([1]);
  expect((await app.tasks.retry("o", { dryRun: true })).warnings).toEqual(found);
});

test.each([
  ["a step", /reruns "payout", whose outcome is unknown/],
  ["a map", /reruns o\/payout\.00000, which has atMostOnce and was interrupted/],
])("retry plan: %s whose worker was lost is named once", async (kind, warning) => {
  await using world = createWorld();
  const { paid, payout } = definePayout(world);
  const order = defineTask({
    name: "order",
    run: async (_: null, ctx) => {
      await (kind === "a map" ? ctx.map(payout, [1]) : ctx.run(payout, 1));
    },
  });
  const app = await world.app([payout, order]);
  const handle = await order.delay(null, { id: "o" });
  const { store, app: doomed } = await troubledApp(world, [payout, order]);
  await doomed.createWorker().start();
  await world.until(() => paid.length === 1);
  store.away = true;
  await dropSessions(world);
  await app.createWorker().start();
  await world.drive(handle.settle());
  const { warnings } = await app.tasks.retry("o", { dryRun: true });
  store.away = false;
  expect(warnings).toEqual([expect.stringMatching(warning)]);
});
