/** What the graph says of real workflows: which steps were parallel, and which waits are over. */
import { expect, test } from "vitest";
import type { TreeAnswer } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { byStart, stagesOf, withResumed } from "../../../web/stages.ts";
import { createWorld } from "../../support/world.ts";
import { readView } from "./read-view.ts";

/** The names in each stage, with `|` between parallel lanes. */
function stagesIn({ task, steps }: TreeAnswer): string[] {
  const spans = steps.map(({ name, kind, at, endedAt, droppedAt, undoes, tries = [] }) => {
    const end = endedAt ?? droppedAt;
    const to = end ? Date.parse(end) : undefined;
    return { name, kind, tries, from: Date.parse(at), to, isUndo: undoes !== undefined };
  });
  return stagesOf(byStart(withResumed(spans, task))).map((lanes) =>
    lanes.map((lane) => lane.map(({ name }) => name).join()).join(" | "),
  );
}

test("dashboard: a cancel drops a sleep, its undos follow each other, and a retry sleeps again", async () => {
  await using world = createWorld();
  const work = () => world.clock.sleep(1_000);
  const trip = defineTask({
    name: "trip",
    run: async (_: unknown, ctx) => {
      for (const name of ["car", "hotel"]) await ctx.step(name, work, { undo: work });
      await ctx.sleep("nap", "1h");
    },
  });
  const app = await world.app([trip]);
  await world.drive(app.createWorker({ drain: 0 }).start());
  await world.drive(app.tasks.enqueue("trip", undefined, { id: "t" }));
  await world.clock.advance("10s");
  const read = () => readView<TreeAnswer>(world, app, "tree?id=t");
  const dropped = async () => (await read()).steps.filter((step) => step.droppedAt);
  const stages = ["car", "hotel", "nap", "undo of hotel", "undo of car"];
  expect(await dropped()).toEqual([]);
  await world.drive(app.tasks.cancel("t"));
  for (const ms of [500, 10_000]) {
    await world.clock.advance(ms);
    expect(await dropped()).toMatchObject([{ name: "nap" }]);
    expect(stagesIn(await read())).toEqual(stages);
  }
  await world.drive(app.tasks.retry("t", { force: true }));
  await world.clock.advance("10s");
  expect(await dropped()).toEqual([]);
  expect(stagesIn(await read())).toEqual(["car", "hotel", "nap"]);
});

test("dashboard: steps are parallel only within one run", async () => {
  await using world = createWorld();
  let isDown = true;
  const work = () => world.clock.sleep(1_000);
  const pay = async () => {
    await work();
    if (isDown) throw new Error("Down.");
  };
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      await Promise.all([ctx.step("stock", work), ctx.step("fraud", work)]);
      try {
        await ctx.step("card", pay, { retry: { attempts: 1 } });
      } catch (error) {
        await ctx.step("mail", work);
        throw error;
      }
      await ctx.step("ship", work);
    },
  });
  const app = await world.app([order]);
  await world.drive(app.createWorker({ drain: 0 }).start());
  await world.drive(app.tasks.enqueue("order", undefined, { id: "o" }));
  const stages = async () => {
    await world.clock.advance("10s");
    return stagesIn(await readView<TreeAnswer>(world, app, "tree?id=o"));
  };
  expect(await stages()).toEqual(["stock | fraud", "card", "mail"]);
  isDown = false;
  await world.drive(app.tasks.retry("o", { force: true }));
  expect(await stages()).toEqual(["stock | fraud", "mail", "card", "ship"]);
});
