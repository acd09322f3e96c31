/** The plan of a retry warns of every task with `atMostOnce` that may have done its work. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { dropSessions } from "../../support/sessions.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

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

const interrupted = (id: string) => [
  expect.stringContaining(`reruns ${id}, which has atMostOnce and was interrupted`),
];

test.for(["stop", "cancel", "timeout", "totalTimeout"])(
  "retry plan: a task that is no step, interrupted by a %s",
  async (how) => {
    await using world = createWorld();
    const { paid, payout } = definePayout(world);
    const app = await world.app([payout]);
    const worker = app.createWorker({ drain: 0 });
    await worker.start();
    const task = await payout.delay(1, { id: "p", ...(/imeout/.test(how) && { [how]: "1s" }) });
    await world.until(() => paid.length === 1);
    if (how === "stop") await world.drive(worker.stop());
    if (how === "cancel") await task.cancel();
    await world.drive(task.settle());
    const warnings = interrupted("p");
    expect((await task.retry({ dryRun: true })).warnings).toEqual(warnings);
    expect((await task.retry({ dryRun: true, input: 2 })).warnings).toEqual(warnings);
    const report = await app.tasks.retryMany({
      state: ["failed", "cancelled"],
      skipWarnings: true,
    });
    expect(report).toMatchObject({ retried: 0, warned: [{ id: "p", warnings }] });
    const { reasons } = await app.tasks.why("p");
    expect(reasons.map(({ remedy }) => remedy)).not.toContain("etask tasks retry p");
  },
);

test.for(["threw", "succeeded", "never began"])(
  "retry plan: no warning for a task with atMostOnce that %s",
  async (how) => {
    await using world = createWorld();
    const run = () => (how === "threw" ? Promise.reject(new Error("Declined.")) : undefined);
    const payout = defineTask({ name: "payout", atMostOnce: true, run });
    await (await world.app([payout])).createWorker().start();
    const task = await payout.delay(undefined, { in: "1s" });
    if (how === "never began") await task.cancel();
    await world.drive(task.settle());
    expect((await task.retry({ dryRun: true })).warnings).toEqual([]);
  },
);

test.for([{ input: 2 }, { from: "first" }])(
  "retry plan: %j warns of work with atMostOnce at any depth, unless that was undone",
  async (options) => {
    await using world = createWorld();
    const { paid, payout } = definePayout(world);
    const fee = defineTask({ name: "fee", atMostOnce: true, run: (_: number) => {} });
    const batch = defineTask({
      name: "batch",
      run: async (_: null, ctx) => {
        await ctx.run(fee, 1, { as: "refunded", undo: () => {} });
        await ctx.map(fee, [1]);
        await ctx.run(payout, 1);
      },
    });
    const order = defineTask({
      name: "order",
      run: async (_: number, ctx) => {
        await ctx.step("first", () => {});
        await ctx.run(fee, 1);
        await ctx.run(fee, 1, { as: "refunded", undo: () => {} });
        await ctx.run(batch, null);
      },
    });
    await (await world.app([fee, payout, batch, order])).createWorker().start();
    const task = await order.delay(1, { id: "o" });
    await world.until(() => paid.length === 1);
    await task.cancel();
    await world.drive(task.settle());
    expect((await task.retry({ ...options, dryRun: true })).warnings).toEqual([
      ...interrupted("o/batch/payout"),
      expect.stringContaining('repeats o/batch/fee.00000, "fee", which has atMostOnce, has succ'),
      ...("input" in options
        ? [expect.stringContaining('repeats "first", "fee", "batch/fee"')]
        : []),
    ]);
  },
);
