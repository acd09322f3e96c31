/** What the page of an order says about its pause, its undos and its sleep, in a real browser. */
import axe from "axe-core";
import type { Page } from "playwright-core";
import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

const packed = defineSignal("packed");

/** Orders that do what their ids say. */
async function serveOrders() {
  const { task: payout, calls } = defineHeldTask("payout", { atMostOnce: true });
  let isRenamed = false;
  const order = defineTask({
    name: "order",
    onFailed: () => {},
    async run(story: string, ctx) {
      const refund = () => (story === "undo-failed" ? Promise.reject(new Error("No bank")) : null);
      await ctx.step("reserve", () => {}, { undo: () => {} });
      const name = isRenamed && story === "paused" ? "pay" : "charge";
      await ctx.step(name, () => {}, { undo: refund, undoRetry: { attempts: 1 } });
      if (story === "unknown") await ctx.run(payout, undefined, { queue: "bank" });
      await ctx.sleep("cool off", story === "sleeping" ? "1h" : 1);
      if (story === "paused") await ctx.waitFor(packed);
      await ctx.step("ship", () => Promise.reject(new Error("No van is free")));
    },
  });
  const served = await serveDashboard([order, payout]);
  const { app } = served;
  const until = (id: string, wanted: object) =>
    expect.poll(() => app.tasks.get(id)).toMatchObject(wanted);
  await app.createWorker({ queues: ["default"], awake: 0 }).start();
  const bank = app.createWorker({ queues: ["bank"], drain: 0 });
  await bank.start();
  for (const id of ["sleeping", "undone", "undo-failed", "unknown"]) await order.delay(id, { id });
  const paused = await order.delay("paused", { id: "paused" });
  await until("paused", { asleep: true, waitsFor: "packed" });
  isRenamed = true;
  await paused.signal(packed);
  await expect.poll(() => calls.length).toBe(1);
  await bank.stop();
  await until("paused", { paused: true });
  await until("sleeping", { asleep: true });
  for (const id of ["undone", "undo-failed", "unknown"]) await until(id, { state: "failed" });
  return served;
}

const STORIES = [
  ["sleeping", "Cancel", ["done", "done", "sleeping"]],
  ["paused", "Try again now", ["done", "paused", "done", "waiting"]],
  ["undone", "Retry", ["undone", "undone", "done", "failed", "done", "done"]],
  ["undo-failed", "Retry undos", ["undone", "undo failed", "done", "failed", "failed", "done"]],
] as const;

async function openOrder(page: Page, id: string, query = ""): Promise<void> {
  await goTo(page, `task/${id}${query}`);
  await page.locator(".subject code").getByText(id, { exact: true }).waitFor();
}

test("story: the graph, the timeline and the panel mark pauses and undos", async () => {
  await using browser = await startBrowser();
  await using served = await serveOrders();
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const texts = (selector: string) => () => page.locator(selector).allTextContents();
  await page.evaluate(axe.source);
  for (const [id, button, states] of STORIES) {
    await openOrder(page, id, "?steps=timeline");
    await expect.poll(texts(".along tbody tr + tr .state"), { message: id }).toEqual(states);
    await openOrder(page, id);
    await expect.poll(texts(".step .state"), { message: id }).toEqual(states);
    await page.locator(".step .took").nth(1).click();
    const mark = id === "sleeping" ? [] : [states[1]];
    await expect.poll(texts(".step-details .state"), { message: id }).toEqual(mark);
    // A paused workflow is tried again now and then, and has no such button while it runs.
    const first = async () => (await texts(".heading .actions > :enabled")())[0];
    await expect.poll(first, { message: id }).toBe(button);
    expect(await page.locator("main").innerText(), id).not.toMatch(/ --[a-z]|\d %|snoozed/);
    expect(await page.evaluate(JUDGE), id).toEqual({ violations: [], tooWide: 0 });
  }
  expect(await page.locator(".message").innerText()).toContain("No bank");

  await openOrder(page, "paused");
  await expect.poll(texts('.step:has-text("cool off") p')).toEqual(["cool offsleep", "done 1 ms "]);
  await openOrder(page, "unknown");
  await expect.poll(texts(".heading .actions > :enabled")).toEqual(["Resolve…"]);
  await goTo(page, "tasks?tab=all");
  await expect.poll(texts('[data-id="paused"] .at-step')).toEqual(["at charge"]);
  expect(await texts('[data-id="undone"] .at-step')()).toEqual(["at ship"]);
  expect(await page.getByRole("progressbar").count()).toBe(0);
  expect(watched.faults).toEqual([]);
});
