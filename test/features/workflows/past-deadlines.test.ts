import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const moved = defineSignal<string>("moved");

function bookingOf(timeout: number | string) {
  return defineTask({
    name: "booking",
    async run(_: undefined, ctx) {
      const began = ctx.now();
      await ctx.sleep("a day before", timeout);
      const first = await ctx.waitFor(moved, { timeout });
      const second = await ctx.waitFor(moved, { timeout, as: "second" });
      const called = await (await ctx.callback("confirm", { timeout })).result();
      return { first, second, called, waitedMs: ctx.now() - began };
    },
  });
}

test.each([-0.5, -1e12, "-2h"])("a sleep or timeout of %s is due now", async (time) => {
  const booking = bookingOf(time);
  await using t = await testApp({ tasks: [booking], logger: false });
  const task = await booking.delay(undefined, { in: "1s" });
  await task.signal(moved, "early");
  expect(await t.until(task.result())).toEqual({ first: "early", waitedMs: 0 });
});

test.each([Number.NaN, -Infinity, "-soon"])("a sleep of %s is refused", async (time) => {
  const booking = bookingOf(time);
  await using t = await testApp({ tasks: [booking], logger: false });
  await expect(t.run(booking, undefined)).rejects.toThrow("time must be a duration");
});
