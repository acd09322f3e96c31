/** Who waits for a limit, and what another number would mean, in a real browser. */
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

/** The page is read with the real clock, so whatever happens is eight minutes old at once. */
const EARLIER = createWrongClock(systemClock, -480_000);

describe("limits", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test("a limit says who waits and since when, and what a new number means", async () => {
    const charge = defineTask<number>({
      name: "payment.charge",
      limit: { across: "stripe-api", starts: "1/1h" },
      run: () => {},
    });
    await using served = await serveDashboard([charge], {}, { clock: EARLIER });
    const { app } = served;
    await app.createWorker({ drain: 0 }).start();
    const orders = await charge.delayMany([1, 2, 3]);
    await expect.poll(async () => (await app.limits.get("stripe-api")).waiting).toBe(2);
    await using watched = await openPage(browser, `${served.url}#/limit/stripe-api`);
    const { page } = watched;
    await page.getByText(/allows 1 task to start per 1h; the next can start in 5\dm/).waitFor();
    const waits = page.getByRole("region", { name: "Waiting tasks" });
    await waits
      .getByRole("row", { name: /^payment\.charge 8m .*default/ })
      .first()
      .waitFor();
    await page.getByRole("button", { name: "Set stripe-api" }).click();
    const dialog = page.getByRole("dialog");
    const count = dialog.getByLabel("Task starts");
    expect(await count.inputValue()).toBe("1");
    expect(await dialog.getByLabel("in", { exact: true }).inputValue()).toBe("1h");
    await dialog.getByText(/takes at least 1h\./).waitFor();
    await count.fill("0");
    await dialog.getByRole("button", { name: "Set" }).click();
    await dialog
      .getByRole("alert")
      .getByText(/^Must be a whole number from 1/)
      .waitFor();
    await count.fill("6");
    await dialog.getByText("Running tasks are not affected.").waitFor();
    await dialog.getByRole("button", { name: "Set" }).click();
    await dialog.waitFor({ state: "hidden" });
    for (const handle of orders) await handle.settle();
    await page.getByText("Lets 6 tasks start in 1h.").waitFor();
    expect(watched.faults).toEqual([expect.stringContaining("400")]);
  });

  test("a budget shows costs, and takes a number above those of other limits", async () => {
    const limit = { across: "llm", key: () => "acme", starts: "90000/1h", cost: 60_000 };
    const ask = defineTask<number>({ name: "ask", limit, run: () => {} });
    await using served = await serveDashboard([ask], {}, { clock: EARLIER });
    await served.app.createWorker({ drain: 0 }).start();
    await (await ask.delay(1)).result();
    const second = await ask.delay(2);
    await using watched = await openPage(browser, `${served.url}#/limit/llm`);
    const { page } = watched;
    await page.getByText(/of which 60000 is used, and this task costs 60000/).waitFor();
    await page.getByRole("row", { name: /^acme a cost of 90,000 in 1h 60,000 1 / }).waitFor();
    const dialog = page.getByRole("dialog");
    await page.getByLabel("Find a key").fill("globex");
    await page.getByLabel("Find a key").press("Enter");
    await page.getByRole("row", { name: /^globex .* not in use/ }).waitFor();
    await page.getByRole("button", { name: "Set llm for globex" }).click();
    await dialog.getByLabel("Total cost").fill("70000");
    await dialog.getByRole("button", { name: "Set" }).click();
    await page.getByRole("row", { name: /^globex a cost of 70,000 in 1h \(override\)/ }).waitFor();
    await page.getByRole("button", { name: "Set for all keys" }).click();
    await dialog.getByText("This changes every key that has no override.").waitFor();
    await dialog.getByLabel("Total cost").fill("120000");
    await dialog.getByRole("button", { name: "Set" }).click();
    await second.result();
    await page.getByText("Lets tasks with a total cost of 120,000 start in 1h").waitFor();
    expect(watched.faults).toEqual([]);
  });
});
