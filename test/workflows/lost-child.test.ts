/** A restore has removed a child that its workflow remembers starting. */
import { expect, test } from "vitest";
import { del } from "../../src/store/part.ts";
import { prefixRange } from "../../src/store/range.ts";
import { defineTask } from "../../src/task/define/task.ts";
import { createWorld } from "../support/world.ts";

test("a workflow that sleeps on a child which the store has lost starts it again", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "later", run: (n: number) => 2 * n });
  const flow = defineTask({
    name: "flow",
    run: async (n: number, ctx) => {
      await ctx.step("first", () => 1);
      await ctx.sleep("pause", "1s");
      return ctx.run(child, n);
    },
  });
  const app = await world.app([flow, child]);
  await app.createWorker({ awake: "5s" }).start();
  const keys = async () => (await world.store.range(prefixRange(""))).entries.map(({ key }) => key);
  const handle = await flow.delay(21);
  await world.clock.advance(3_000);
  const lost = (await keys()).filter((key) => key.includes("child") || key.includes("/later/"));
  expect(lost).toContain(`task/${handle.id}/child#spec`);
  await world.store.commit([{ guards: [], writes: lost.map((key) => del(key)) }]);

  await app.createWorker({ queues: ["later"] }).start();
  await world.clock.advance(70_000);
  expect(await handle.state()).toMatchObject({ state: "succeeded", result: 42 });
});
