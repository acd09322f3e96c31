import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal<number>("go");

test.each([
  { waits: "asleep", awake: 0 },
  { waits: "in its worker", awake: 60_000 },
])("signals: a workflow that waits $waits gets a resent signal once", async ({ awake }) => {
  await using world = createWorld();
  const received: (number | undefined)[] = [];
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await ctx.step("begin", () => {});
      received[0] = await ctx.waitFor(go, { as: "first", timeout: "20s" });
      received[1] = await ctx.waitFor(go, { as: "second", timeout: "20s" });
    },
  });
  const app = await world.app([flow]);
  await world.drive(app.createWorker({ awake }).start());
  const handle = await world.drive(flow.delay(undefined));
  await world.clock.advance(1_000);

  const sender = await world.app([], { beat: false, decorate: losingAnswer(world, "mail/") });
  await world.drive(sender.tasks.signal(handle.id, go, 1));
  await world.drive(handle.result());
  expect(received).toEqual([1, undefined]);
});
