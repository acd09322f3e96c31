/** What people do all day with a list of tasks, in a real browser. */
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createClient } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { choose, failAll, goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

const mail = defineTask({
  name: "mail",
  run: (_: number) => {
    throw new Error("The mailbox is full");
  },
});

const stories = {
  "at 1,024 pixels no table loses a column, however long the names": async (browser: Browser) => {
    const name = "report.monthly-revenue-by-country-and-product-category-for-accounting";
    const report = defineTask({
      name,
      limit: { running: 1 },
      run: async (_: null, { progress, signal }) => {
        progress(40);
        await aborted(signal);
      },
    });
    await using served = await serveDashboard([report]);
    const { app } = served;
    const cron = { cron: "0 6 1 * *", timeZone: "America/Argentina/Buenos_Aires" };
    await app.schedules.create(`${name}.monthly`, { task: report, input: null, ...cron });
    const first = await report.delay(null, { id: `${name}-1` });
    await report.delay(null, { id: `${name}-2` });
    await app.createWorker({ drain: 0 }).start();
    await expect.poll(async () => (await first.state()).progress?.percent).toBe(40);
    const look = { width: 1_024, colorScheme: "light" } as const;
    await using watched = await openPage(browser, served.url, look);
    const { page } = watched;
    const hidden = `[...document.querySelectorAll(".scroll")].map((t) => t.scrollWidth - t.clientWidth)`;
    for (const hash of ["tasks", "schedules", "workers", "kinds", "limits", `limit/${name}`]) {
      await goTo(page, hash);
      await page.getByRole("row").filter({ hasText: name }).first().waitFor();
      expect([hash, await page.evaluate(hidden)]).toEqual([hash, [0]]);
    }
    await goTo(page, "limits");
    await page.getByRole("cell", { name: "full" }).waitFor();
  },
  "a task opens beside the list, which stays as it is": async (browser: Browser) => {
    await using served = await serveDashboard([mail]);
    const ids = ["a", "b", "c"].map((id) => ({ id: `mail-${id}` }));
    const [input, idOf] = [[1, 2, 3], (_: number, n: number) => ids[n] ?? {}];
    await failAll(served.app, await mail.delayMany(input, idOf));
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed`);
    const { page } = watched;
    const row = (id: string) => page.getByRole("row", { name: id });
    const beside = page.getByRole("complementary");
    const position = await row("mail-b").boundingBox();
    await page.getByRole("link", { name: "mail-b" }).click();
    await beside.getByText("mail-b", { exact: true }).waitFor();
    expect(await row("mail-b").boundingBox()).toEqual(position);
    await page.keyboard.press("j");
    await beside.getByText(/^mail-[ac]$/).waitFor();
    await page.keyboard.press("x");
    await expect.poll(() => page.getByRole("checkbox", { checked: true }).count()).toBe(1);
    await page.keyboard.press("Escape");
    await beside.waitFor({ state: "hidden" });
    await page.getByRole("link", { name: "mail-b" }).click();
    await beside.getByText("mail-b", { exact: true }).waitFor();
    await page.goBack();
    await beside.waitFor({ state: "hidden" });
    await page.keyboard.press("r");
    await page
      .getByRole("status")
      .getByText(/mail-[ac] retried/)
      .waitFor();
    await page.getByRole("link", { name: "mail-b" }).click({ modifiers: ["ControlOrMeta"] });
    await expect.poll(() => page.context().pages().length).toBe(2);
    expect(page.context().pages()[1]?.url()).toMatch(/#\/task\/mail-b$/);
    expect(watched.faults).toEqual([]);
  },
  "whoever goes back is where he was, among the same tasks": async (browser: Browser) => {
    const quick = defineQuickTask("quick");
    await using served = await serveDashboard([quick]);
    const idAs = (of: string) => (_: unknown, n: number) => ({ id: `${of}${n + 10}` });
    await quick.delayMany(new Array(50).fill(0), idAs("old"));
    await using watched = await openPage(browser, `${served.url}#/tasks`);
    const { page } = watched;
    const link = page.getByRole("link", { name: "old15" });
    await link.scrollIntoViewIfNeeded();
    const position = await link.boundingBox();
    const address = await link.getAttribute("href");
    // Past the time after which the place is kept.
    await expect.poll(() => page.evaluate("history.state.top")).toBeGreaterThan(0);
    await page.evaluate(`location.hash = ${JSON.stringify(address)}`);
    await page.getByRole("heading", { level: 1, name: "quick" }).waitFor();
    await expect.poll(() => page.evaluate("scrollY")).toBe(0);
    await quick.delayMany(new Array(9).fill(0), idAs("new"));
    await page.goBack();
    await expect.poll(() => link.boundingBox()).toEqual(position);
    await page.getByRole("button", { name: "9 new" }).waitFor();
    expect(await link.boundingBox()).toEqual(position);
  },
  "a peak in a plot leads to its tasks": async (browser: Browser) => {
    const clock = createWrongClock(systemClock, -480_000);
    await using served = await serveDashboard([mail], {}, { clock });
    await failAll(served.app, await mail.delayMany([1, 2]));
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    await page.getByRole("link", { name: "Errors 2" }).waitFor();
    await page.getByRole("link", { name: "15 min" }).click();
    await page.getByText("Most failures:").getByRole("link").click();
    await page
      .getByRole("row", { name: /The mailbox is full/ })
      .nth(1)
      .waitFor();
    await page.getByRole("button", { name: "Show tasks of any time" }).click();
    expect(page.url()).not.toContain("since");
    const client = createClient({ url: served.url });
    const since = (ms: number) => client.get("tasks", { since: new Date(ms).toISOString() });
    expect((await since(Date.now() - 60_000)).rows).toEqual([]);
    expect((await since(Date.now() - 600_000)).rows).toHaveLength(2);
    expect(watched.faults).toEqual([]);
  },
  "an input is searched and copied, and a slip in it is named": async (browser: Browser) => {
    await using served = await serveDashboard([mail]);
    const lines = Array.from({ length: 40 }, (_, n) => ({ sku: `S-${n + 10}`, name: "a shelf" }));
    await served.app.tasks.enqueue("mail", { order: 7, lines }, { id: "big", in: "1h" });
    await using watched = await openPage(browser, `${served.url}#/task/big`);
    const { page } = watched;
    await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
    await page.getByText("40 items").waitFor();
    await page.getByLabel("Find in this data").fill("s-42");
    await page.getByText('"S-42"', { exact: true }).waitFor();
    expect(await page.getByText(/^"S-\d+"$/).count()).toBe(1);
    await page.getByRole("button", { name: "Copy as text" }).click();
    await page.getByText("copied").waitFor();
    const copied = await page.evaluate("navigator.clipboard.readText()");
    expect(JSON.parse(String(copied))).toEqual({ order: 7, lines });
    await choose(page, "Edit…");
    await page.getByLabel("Input (JSON)").fill('{ "order": 7, }');
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText(/not valid JSON\. Expected .* at position 14/).waitFor();
  },
};

describe("every day", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test.each(Object.entries(stories))("%s", (_name, story) => story(browser));
});
