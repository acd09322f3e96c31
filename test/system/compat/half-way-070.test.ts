/** What 0.7.0 left half-way finishes: cancels without undos, a paused replay, edited schedules. */
import { expect, test } from "vitest";
import * as etask from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay070 } from "./half-way-070-tasks.ts";
import { restore } from "./left-records.ts";

async function openLeft({ isRenamed = false } = {}) {
  const world = createWorld(2);
  const effects = [...(await restore(world, "4a27ab9f")), "upgrade"];
  await world.clock.advance("610s");
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const { tasks, schedules } = defineHalfWay070(etask, { did, isRepaired: true, isRenamed });
  const app = await world.app(tasks, { schedules });
  return {
    world,
    app,
    async workFor(duration: etask.Duration) {
      await world.drive(app.createWorker().start());
      await world.clock.advance(duration);
    },
    effectsOf: (name: string) => effects.filter((it) => it === "upgrade" || it.startsWith(name)),
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

test("stored by 0.7.0: a cancel without undos goes on after its caller has died", async () => {
  await using left = await openLeft();
  const ids = ["trip", "trip/trip", "trip/trip/trip"];
  const states = () => Promise.all(ids.map(async (id) => (await left.app.tasks.get(id))?.state));
  expect(await states()).toEqual(["cancelled", "scheduled", "scheduled"]);
  await left.workFor("30s");
  expect(await states()).toEqual(["cancelled", "cancelled", "cancelled"]);
  const booked = ["trip books 1", "trip books 2", "trip books 3"];
  expect(left.effectsOf("trip")).toEqual([...booked, "upgrade"]);
});

test("stored by 0.7.0: an interrupted undo is in doubt, and a retry keeps its step", async () => {
  await using left = await openLeft();
  const { app, world } = left;
  const undos = (await app.tasks.tree("order"))?.steps.filter(({ undoes }) => undoes);
  expect(undos?.map(({ undoes, error }) => [undoes, error?.name])).toEqual([
    ["ship", undefined],
    ["charge", "UndoInDoubt"],
    ["seat", "UndoSkipped"],
  ]);
  await world.drive(app.tasks.retry("order", { force: true }));
  await left.workFor("1m");
  expect(left.effectsOf("order").slice(-3)).toEqual(["upgrade", "order does ship", "order ends"]);
});

test("stored by 0.7.0: a paused workflow stays paused while its step is renamed", async () => {
  await using left = await openLeft({ isRenamed: true });
  const why = async () => (await left.world.drive(left.app.tasks.why("invoice"))).reasons[0].text;
  expect(await why()).toContain("does not fit its history. Deploy a fix, with formerly");
  expect((await left.app.tasks.get("invoice"))?.error?.message).toContain(
    "requests the step pay where the history has the step charge",
  );
  await left.workFor("1m");
  expect(await why()).toContain('the step "pay" where the history has the step "charge"');
  expect(await left.app.tasks.get("invoice")).toMatchObject({ state: "scheduled" });
  expect(left.effectsOf("invoice")).toEqual(["invoice charges", "upgrade"]);
});

test("stored by 0.7.0: a starting worker wakes a paused workflow before its next try", async () => {
  await using left = await openLeft();
  const paused = await left.app.tasks.get("invoice");
  await left.workFor("5s");
  expect(left.effectsOf("invoice")).toEqual(["invoice charges", "upgrade", "invoice sends"]);
  expect(left.world.clock.now()).toBeLessThan(Number(paused?.dueAt));
});

test("stored by 0.7.0: an edited schedule and a declared one run on time", async () => {
  await using left = await openLeft();
  const { clock } = left.world;
  const dueAt = new Date(clock.now());
  dueAt.setUTCDate(15);
  dueAt.setUTCHours(4, 0, 0, 0);
  await clock.advance(dueAt.getTime() - clock.now() - 70_000);
  await left.workFor("69s");
  expect(left.effectsOf("report")).toEqual(["upgrade"]);
  await clock.advance("5s");
  const runs = left.effectsOf("report").slice(1);
  expect(runs.sort()).toEqual(["report declared", "report edited"]);
});
