/** From what somebody knows to the page that he wants, in a real browser. */
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { failAll, goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

describe("search", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test("one field leads to names, to ids, and to the order of a customer", async () => {
    await using served = await serveDashboard([defineQuickTask("order.fulfil")]);
    const { app } = served;
    const orders = ["NW-2026-88077", "NW-2026-88078"];
    for (const [n, order] of orders.entries()) {
      await app.tasks.enqueue("order.fulfil", { order }, { id: `order/${n}`, queue: "orders" });
    }
    await app.tasks.enqueue("mail", {}, { queue: "mail" });
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    const field = page.getByRole("combobox", { name: /Find tasks/ });
    const option = (name: string) => page.getByRole("option", { name });
    await field.fill("fulfil");
    await option("order.fulfil task type").click();
    await page.getByRole("heading", { name: "order.fulfil" }).waitFor();
    await field.fill("order/");
    await option("order/1 task").waitFor();
    await field.fill("orders");
    await field.press("Enter");
    await page.getByRole("heading", { name: "Queue orders" }).waitFor();
    await field.fill("NW-2026-88078");
    await field.press("Enter");
    await page.getByText("All 3 tasks were searched.").waitFor();
    expect(await page.getByRole("row").count()).toBe(2);
    await page.getByRole("link", { name: "order/1" }).waitFor();
    await page.getByRole("searchbox", { name: "Contains" }).fill("");
    await page.getByRole("combobox", { name: "Task", exact: true }).fill("fulf");
    await page.keyboard.press("Enter");
    await page.getByRole("link", { name: "order/0" }).waitFor();
    await expect.poll(() => page.getByRole("row").count()).toBe(3);
    expect(watched.faults).toEqual([]);
  });

  test("the filter Error leads from a message to the search for it", async () => {
    const mail = defineTask({ name: "mail", run: () => Promise.reject(new Error("Mailbox full")) });
    await using served = await serveDashboard([mail]);
    await failAll(served.app, [await mail.delay(undefined, { id: "to-ada" })]);
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed&error=Mailbox`);
    const { page } = watched;
    await page.getByText("The filter Error takes the whole name or code").waitFor();
    await page.getByRole("link", { name: "search for this text instead" }).click();
    await page.getByRole("link", { name: "to-ada" }).waitFor();
    expect(watched.faults).toEqual([]);
  });

  test("a search continues by itself, keeps its hits, and can be stopped and continued", async () => {
    await using served = await serveDashboard();
    const { tasks } = served.app;
    const mails = Array.from({ length: 10_500 }, (_, input) => ({ input, id: `mail-${input}` }));
    await tasks.enqueueMany("mail", mails);
    for (const id of ["first", "the-last"]) await tasks.enqueue("order", `A-19 of ${id}`, { id });
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    // The second step gets no answer at first, then an error.
    let steps = 0;
    await page.route(/api\/tasks\?.*cursor=/, async (route) => {
      steps += 1;
      if (steps === 2) await route.fulfill({ status: 503, json: { message: "No store." } });
      if (steps > 2) await route.continue();
    });
    await goTo(page, "tasks?tab=all&text=A-19");
    await page.getByText("Searching… 1 found in 5,000 tasks so far.").waitFor();
    await expect.poll(() => steps).toBe(1);
    await Promise.all([page.waitForEvent("requestfailed"), button("Stop").click()]);
    await page.getByText("Stopped. 1 found").waitFor();
    await button("Continue searching").click();
    await page.getByText("The search failed: No store. 1 found").waitFor();
    await button("Continue searching").click();
    await page.getByText("All 10,502 tasks were searched.").waitFor();
    expect(await page.getByRole("rowheader").allTextContents()).toEqual(["first", "the-last"]);
    expect([steps, await page.locator("tr.gone").count()]).toEqual([4, 0]);
    await tasks.cancel("the-last");
    await page.getByRole("row", { name: /cancelled.*the-last/ }).waitFor();

    await goTo(page, "tasks?tab=all&text=B-20");
    await page.getByText("No task matches.").waitFor();
    await tasks.enqueue("order", "B-20", { id: "very-late" });
    await button("Search again").click();
    await page.getByRole("link", { name: "very-late" }).waitFor();
    expect(watched.faults).toEqual([expect.stringContaining("503")]);
  });
});
