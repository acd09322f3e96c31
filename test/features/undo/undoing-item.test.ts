import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { createVirtualClock, testApp } from "../../../src/testing/index.ts";

test("a failing map does not cancel an item whose undo waits for a worker", async () => {
  const clock = createVirtualClock();
  const undone: string[] = [];
  const after = (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve));
  const book = defineTask<string>({
    name: "book",
    queue: "bookings",
    async run(what, ctx) {
      if (what === "hotel") await ctx.step("reserve", () => 1, { undo: () => undone.push(what) });
      await after(what === "hotel" ? 2_000 : 4_000);
      throw new Error("sold out");
    },
  });
  const trip = defineTask<void>({
    name: "trip",
    run: async (_, ctx) => void (await ctx.map(book, ["hotel", "flight"])),
  });
  const worker = { queues: ["default", "bookings"] };
  await using t = await testApp({ tasks: [book, trip], clock, worker, logger: false });
  const handle = await trip.delay();
  await clock.advance(1_000);
  await t.app.queues.pause("bookings");
  await clock.advance(10_000);
  expect(undone).toEqual([]);
  await t.app.queues.resume("bookings");
  expect((await t.until(handle.settle())).state).toBe("failed");
  expect(undone).toEqual(["hotel"]);
});
