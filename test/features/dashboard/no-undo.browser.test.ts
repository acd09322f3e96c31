/** Ending a workflow without its undos, in a real browser. */
import axe from "axe-core";
import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { choose, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

test("the page lists the undos that would be skipped, and asks first", async () => {
  const undo = () => {};
  const ship = defineTask({
    name: "ship",
    run: async (_: unknown, ctx) => {
      await ctx.step("van", () => {}, { undo });
      await ctx.waitFor(defineSignal("delivered"));
    },
  });
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      await ctx.step("reserve", () => {}, { undo });
      await ctx.step("note", () => {});
      await ctx.step("charge", () => {}, { undo });
      await ctx.run(ship, 0);
    },
  });
  await using browser = await startBrowser();
  await using served = await serveDashboard([order, ship]);
  const { tasks } = served.app;
  const worker = served.app.createWorker();
  await worker.start();
  await order.delay(0, { id: "o1" });
  await expect.poll(async () => (await tasks.get("o1/ship"))?.asleep).toBe(true);
  await worker.stop();

  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
  const listed = () => page.getByRole("dialog").getByRole("listitem").allTextContents();
  await goTo(page, "task/o1");
  await choose(page, "End without undos");
  await expect.poll(listed).toEqual(["charge", "reserve", "van in o1/ship"]);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await click("Don’t end");

  await choose(page, "End without undos");
  await page.getByLabel("Reason").fill("refunded by hand");
  expect((await tasks.get("o1"))?.finishedAt).toBeUndefined();
  await click("End task");
  await page.getByText("Cancelled without undos.", { exact: true }).waitFor();
  expect(await tasks.get("o1")).toMatchObject({
    state: "cancelled",
    cancel: { undo: false, reason: "refunded by hand" },
  });
  expect(watched.faults).toEqual([]);
});
