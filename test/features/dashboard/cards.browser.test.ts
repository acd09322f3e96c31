/** The overview's cards and the tabs of the list during an incident, in a real browser. */
import axe from "axe-core";
import type { Browser, Locator } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import type { Overview } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { Statistics } from "../../../src/task/records/statistics.ts";
import { defineFailingRefund } from "../../support/failed-refund.ts";
import { failAll, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

const PHONE = { width: 390, colorScheme: "dark" } as const;

test("cards: failed undos with one cause are one card, and each can be dismissed", async () => {
  const order = defineFailingRefund();
  await using served = await serveDashboard([order]);
  const ids = ["o1", "o2", "o3"];
  await failAll(served.app, await Promise.all(ids.map((id) => order.delay(undefined, { id }))));
  await using watched = await openPage(browser, served.url, PHONE);
  const { page } = watched;
  const card = page.locator(".concerns li", { hasText: "could not be undone" });
  await card.getByText("Findings and their actions").click();
  await card.getByText("(3 tasks in all)").waitFor();
  expect(await card.count()).toBe(1);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  const member = card.locator(".members > .member", { hasText: "o2" });
  await member.getByRole("button", { name: "Dismiss" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Dismiss" }).click();
  await card.getByText("(2 tasks in all)").waitFor();
  expect(await page.getByText("Outdated").count()).toBe(0);
  await card.getByRole("link", { name: "Show tasks" }).first().click();
  await page.getByRole("link", { name: "o3", exact: true }).waitFor();
  expect(watched.faults).toEqual([]);
});

test("cards: a command is whole on a phone, and its button repeats its caution", async () => {
  const name = "n".repeat(100);
  const task = defineTask({
    name,
    retry: { attempts: 1 },
    run: async (_: null, ctx) => {
      await ctx.step("charge", () => 1, { undo: () => Promise.reject(new Error("blocked")) });
      throw new Error("out of stock");
    },
    onFailed: () => {},
  });
  await using served = await serveDashboard([task]);
  await failAll(served.app, [await task.delay(null, { id: "i".repeat(200) })]);
  await using watched = await openPage(browser, served.url, PHONE);
  const { page } = watched;
  const card = page.locator(".concerns li", { hasText: "could not be undone" });
  await card.getByText("Command", { exact: true }).click();
  const { concerns } = (await (await fetch(`${served.url}api/overview`)).json()) as Overview;
  const { command, cause, hint, caution } = concerns.find(({ dismiss }) => dismiss) ?? {};
  expect(await card.locator("code").innerText()).toBe(command);
  expect(await card.locator("p").allInnerTexts()).toEqual([cause, hint, `Caution: ${caution}`]);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await card.getByRole("button", { name: "Retry", exact: true }).click();
  await page.getByRole("dialog").getByText(`Caution: ${caution}`).waitFor();
  expect(watched.faults).toEqual([]);
});

function colourOf(element: Locator): Promise<string> {
  return element.first().evaluate((node) => Object(globalThis).getComputedStyle(node).color);
}

test("lists: Recent and Succeeded hide children and hooks, and routine errors are grey", async () => {
  const pay = defineTask({
    name: "pay",
    run: (isGood: boolean) => {
      if (!isGood) throw Object.assign(new Error("declined"), { noAlert: true });
    },
  });
  const order = defineTask({
    name: "order",
    run: (isGood: boolean, ctx) => ctx.run(pay, isGood),
    onFailed: () => {},
  });
  await using served = await serveDashboard([pay, order]);
  const { app } = served;
  await app.createWorker().start();
  await (await order.delay(true)).settle();
  await (await order.delay(false)).settle();
  await expect
    .poll(async () => (await app.tasks.list({ state: "succeeded" })).items.length)
    .toBe(3);
  await using watched = await openPage(browser, `${served.url}#/tasks`);
  const { page } = watched;
  const names = async () => (await page.locator("td.name").allInnerTexts()).sort();
  await expect.poll(names).toEqual(["order", "order"]);
  const grey = await colourOf(page.locator("p.faint"));
  for (const selector of ["td .bad", "td .state.failed", ".pages .count"])
    expect(await colourOf(page.locator(selector)), selector).toBe(grey);
  await page.getByRole("link", { name: "Succeeded", exact: true }).click();
  await expect.poll(names).toEqual(["order"]);
  await page.getByRole("link", { name: "Show them" }).click();
  await expect.poll(names).toEqual(["etask.onFailed.order", "order", "pay"]);
  await goTo(page, "tasks?name=pay");
  await expect.poll(names).toEqual(["pay", "pay"]);
  await goTo(page, "errors");
  expect(await colourOf(page.locator(".errors .bad"))).toBe(grey);
  expect(watched.faults).toEqual([]);
});

test("overview: a type that only fails with routine errors is not called healthy", async () => {
  await using served = await serveDashboard([defineTask({ name: "pay", run: () => {} })]);
  const statistics = new Statistics();
  const attempt = { queue: "default", name: "pay", ranMs: 5, failure: { noAlert: true } };
  for (let n = 0; n < 20; n += 1) statistics.note(attempt, "failed");
  const key = minuteStatKey(systemClock.now() - 60_000, "0123456789abcdef");
  const writes = [put(key, encodeRecord({ kinds: statistics.kinds }))];
  await served.app.store.commit([{ guards: [], writes }]);
  await served.app.createWorker().start();
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  await page
    .getByText("No pay task has succeeded lately: 20 tasks failed with a routine")
    .waitFor();
  expect(await page.getByText(/No current problems|Nothing needs attention/).count()).toBe(0);
});
