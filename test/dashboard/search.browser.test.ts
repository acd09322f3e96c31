/** From what somebody knows to the page that he wants, in a real browser. */
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { defineQuickTask } from "../support/tasks.ts";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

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
      await app.enqueue("order.fulfil", { order }, { id: `order/${n}`, queue: "orders" });
    }
    await app.enqueue("mail", {}, { queue: "mail" });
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
});
