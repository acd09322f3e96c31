/** What 0.8.0 left half-way finishes: each phase of accepting code, and an open alert. */
import { expect, test } from "vitest";
import * as etask from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay080 } from "./half-way-080-tasks.ts";
import { restore } from "./left-records.ts";

async function openLeft(second = "charge") {
  const world = createWorld(2);
  const before = await restore(world, "2b19580e");
  await world.clock.advance("670s");
  const effects: string[] = [];
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const send: etask.AlertSender = ({ findings }) => {
    for (const { id, code, status } of findings) did(`alert ${code} ${id} ${status}`);
  };
  const tasks = defineHalfWay080(etask, { did, isRepaired: true, steps: ["fetch", second] });
  const app = await world.app(tasks, { alerts: { send } });
  await world.drive(app.createWorker({ awake: 0 }).start());
  return {
    world,
    app,
    before,
    effectsOf: (name: string) => effects.filter((effect) => effect.startsWith(name)),
    endOf: (id: string) => world.drive(app.tasks.handle(id).settle()),
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

test.each([
  ["accepted", ["accepted does fetch", "accepted does send"]],
  ["resumed", ["resumed does send"]],
])("stored by 0.8.0: the %s workflow ends with the accepted code", async (id, effects) => {
  await using left = await openLeft();
  expect(await left.endOf(id)).toMatchObject({ state: "succeeded" });
  expect(left.effectsOf(id)).toEqual(effects);
});

test.each(["accepted", "resumed"])(
  "stored by 0.8.0: the %s workflow pauses at a further renamed step",
  async (id) => {
    await using left = await openLeft("pay");
    await left.world.clock.advance("31m");
    const plan = left.app.tasks.retry(id, { acceptCode: true, dryRun: true });
    const divergence = { requested: "pay", recorded: "charge" };
    expect(await left.world.drive(plan)).toMatchObject({ divergence });
    expect(left.effectsOf(`${id} does pay`)).toEqual([]);
  },
);

test("stored by 0.8.0: a cancel undoes the step that accepted code has kept", async () => {
  await using left = await openLeft();
  await left.world.drive(left.app.tasks.cancel("resumed"));
  expect(await left.endOf("resumed")).toMatchObject({ state: "cancelled" });
  expect(left.effectsOf("resumed")).toEqual(["resumed refunds"]);
});

test("stored by 0.8.0: a paused workflow waits until its code is accepted", async () => {
  await using left = await openLeft();
  await left.world.clock.advance("1m");
  expect(left.effectsOf("paused")).toEqual([]);
  const ifDivergence = { requested: "fetch", recorded: "load", undosAtRisk: ["charge"] };
  await left.world.drive(left.app.tasks.retry("paused", { acceptCode: true, ifDivergence }));
  expect(await left.endOf("paused")).toMatchObject({ state: "succeeded" });
  expect(left.effectsOf("paused")).toEqual(["paused does fetch", "paused does send"]);
});

test("stored by 0.8.0: an open alert is not posted again, and resolves under its id", async () => {
  await using left = await openLeft();
  const alert = "alert failed";
  const opened = left.before.filter((effect) => effect.startsWith(alert));
  expect(opened).toHaveLength(1);
  await left.world.clock.advance("3m");
  expect(left.effectsOf(alert)).toEqual([]);
  await left.world.drive(left.app.tasks.retry("mail"));
  await left.world.clock.advance("20m");
  expect(left.effectsOf(alert)).toEqual(opened.map((each) => each.replace(/\w+$/, "resolved")));
});
