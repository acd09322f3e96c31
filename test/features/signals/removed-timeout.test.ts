import { expect, test } from "vitest";
import { defineSignal, defineTask, type SignalOptions } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const paid = defineSignal("paid");
const dunning = (options: SignalOptions) =>
  defineTask({
    name: "dunning",
    run: async (_: undefined, ctx) => (await ctx.waitFor(paid, options)) ?? "timed out",
  });

test("signals: a wait that has begun keeps a timeout that a deploy removes", async () => {
  const before = dunning({ timeout: "1d" });
  await using t = await testApp({ tasks: [before] });
  const { id } = await before.delay(undefined);
  await t.skip("1h");
  await t.restart({ tasks: [dunning({})] });
  expect(await t.until(t.app.tasks.handle(id).result())).toBe("timed out");
});
