/** From the first page to what helps, in a real browser. */
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

/** The page is read with the real clock, so whatever happens is eight minutes old at once. */
const EARLIER = createWrongClock(systemClock, -480_000);

describe("an incident", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test("the overview says what is late, for what and since when, and offers to raise only a budget that is too low", async () => {
    const charge = defineTask({
      name: "payment.charge",
      limit: { across: "stripe-api", starts: "2/1h", cost: () => 2 },
      warnAfter: "5m",
      run: () => {},
    });
    const order = defineTask({
      name: "order.fulfil",
      run: (_: unknown, ctx) => ctx.run(charge),
    });
    await using served = await serveDashboard([charge, order], {}, { clock: EARLIER });
    const { app } = served;
    await app.createWorker({ drain: 0, awake: 0 }).start();
    const orders = await order.delayMany([1, 2]);
    await expect.poll(async () => (await app.queues.get("default")).waiting).toBe(1);
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    const worst = page.getByRole("region", { name: "Needs attention" }).getByRole("listitem");
    await worst
      .getByText(/^1 payment\.charge task is waiting for .*, so order\.fulfil is late/)
      .waitFor();
    await page.getByText("waiting for the limit stripe-api").last().waitFor();
    await page.getByRole("link", { name: "Tasks", exact: true }).click();
    await page.getByRole("link", { name: "Workflows" }).click();
    const late = page.getByRole("row", {
      name: /in progress.*payment\.charge: the limit stripe-api/,
    });
    await late.getByRole("link").click();
    await page.getByText(/is waiting for step payment\.charge: budget stripe-api allows/).waitFor();
    await page.getByText("etask limits get stripe-api").waitFor();
    expect(await page.getByRole("button", { name: "Raise it" }).count()).toBe(0);
    await app.limits.set("stripe-api", { starts: "1/1h" });
    await page.getByRole("link", { name: "Overview" }).click();
    await worst.getByRole("button", { name: "Raise it" }).click();
    const dialog = page.getByRole("dialog");
    expect(await dialog.getByLabel("Rate, such as").inputValue()).toBe("2/1h");
    await dialog.getByLabel("Rate, such as").fill("4/1h");
    await dialog.getByRole("button", { name: "Raise it" }).click();
    for (const handle of orders) await handle.settle();
    await expect.poll(() => page.getByText(/is late/).count()).toBe(0);
    expect(watched.faults).toEqual([]);
  });
});
