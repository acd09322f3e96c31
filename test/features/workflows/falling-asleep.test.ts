/** A workflow does not sleep through what happens between its last read and its sleep. */
import { expect, test } from "vitest";
import { defineSignal, defineTask, FinalError } from "../../../src/index.ts";
import { holdStore } from "../../support/held-store.ts";
import { OvertakenStore } from "../../support/overtaken-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const approval = defineSignal<string>("approval");
const comment = defineSignal<string>("comment");

test.each(["first", "second"])("a workflow gets its %s signal as it falls asleep", async (nth) => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await ctx.step("prepare", () => world.clock.sleep(1_000));
      return ctx.waitFor(approval, { timeout: "1d" });
    },
  });
  const held = holdStore(OvertakenStore);
  const app = await world.app([flow], { decorate: held.decorate });
  await app.createWorker({ awake: "1s" }).start();
  const task = await flow.delay(undefined, { id: "w" });
  await world.clock.advance(500);
  if (nth === "second") await task.signal(comment, "soon");
  await world.clock.advance(1_000);
  held.store.before("task/w#state", () => task.signal(approval, "yes"));
  await world.clock.advance(3_000);
  expect(held.store.wasOvertaken).toBe(true);
  expect(await app.tasks.get("w")).toMatchObject({ state: "succeeded", result: "yes" });
});

test.each([0, 1])("a workflow learns that child %i fails as it falls asleep", async (index) => {
  await using world = createWorld();
  const child = defineHeldTask<number>("child");
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.all([0, 1].map((n) => ctx.run(child.task, n, { as: `c${n}` }))),
  });
  const held = holdStore(OvertakenStore);
  const app = await world.app([flow, child.task], { decorate: held.decorate });
  await app.createWorker({ concurrency: 3, awake: "1s" }).start();
  await flow.delay(undefined, { id: "w" });
  await world.clock.advance(500);
  held.store.before("task/w#state", () => {
    child.calls.find(({ input }) => input === index)?.end.reject(new FinalError("Sold out."));
    return app.tasks.handle(`w/c${index}`).settle();
  });
  await world.clock.advance(3_000);
  expect(held.store.wasOvertaken).toBe(true);
  expect(await app.tasks.get("w")).toMatchObject({ state: "failed" });
  for (const { end } of child.calls) end.resolve("over");
});
