/** Forms save what they showed, and nothing else, in a real browser. */
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { choose, openPage, serveDashboard, startBrowser } from "./support.ts";

const CARD = "4111111111111111";

function press(page: Page, name: string): Promise<void> {
  return page.locator("form").getByRole("button", { name, exact: true }).click();
}

function alerted(page: Page, text: string | RegExp): Promise<void> {
  return page.getByRole("alert").getByText(text).waitFor();
}

const stories = {
  "numbers, times and sizes are read as in the command, and shown before they are saved": async (
    browser: Browser,
  ) => {
    const call = defineTask({ name: "call", limit: { starts: "20/1m" }, run: () => {} });
    await using served = await serveDashboard([call]);
    const { app } = served;
    await app.queues.set("mail", { timeout: { hard: "1h" } });
    await using watched = await openPage(browser, `${served.url}#/queue/mail`);
    const { page } = watched;
    await page.getByText("Settings", { exact: true }).click();
    await page.getByLabel("number of ended tasks").fill("10.000");
    await page.getByLabel("Keep succeeded tasks for").fill("7");
    await press(page, "Save");
    await alerted(page, "did you mean 10000?");
    await alerted(page, "Add a unit");
    await page.getByLabel("number of ended tasks").fill("10 000");
    await page.getByLabel("Keep succeeded tasks for").fill("90min");
    await page.getByLabel("size of ended tasks").fill("64MiB");
    for (const text of ["10,000", "1 hour 30 minutes", "64 MiB (67,108,864 bytes)"]) {
      await page.getByText(`= ${text}`).waitFor();
    }
    await press(page, "Save");
    await page.getByText("mail updated.").waitFor();
    expect((await app.queues.get("mail")).settings).toMatchObject({
      timeout: { hardMs: 3_600_000 },
      retention: { succeededMs: 5_400_000 },
      keep: { count: 10_000, bytes: 67_108_864 },
    });

    await page.goto(`${served.url}#/limit/call`);
    await page.getByRole("button", { name: "Set call" }).click();
    await page.getByLabel("in", { exact: true }).fill("120m");
    await page.getByText("= 2 hours").waitFor();
    await press(page, "Set");
    await expect.poll(() => app.limits.get("call")).toMatchObject({ count: 20, perMs: 7_200_000 });
    expect(watched.faults).toEqual([]);
  },
  "an input that is not shown whole is not offered for editing": async (browser: Browser) => {
    await using served = await serveDashboard([], {
      redact: (task) => JSON.parse(JSON.stringify(task).replace(CARD, "(card)")),
    });
    await served.app.tasks.enqueue("charge", { card: CARD }, { id: "a" });
    await using watched = await openPage(browser, `${served.url}#/task/a`);
    const { page } = watched;
    await choose(page, "Edit…");
    await page.getByText("Parts of the input are hidden from you").waitFor();
    expect(await page.locator("textarea").count()).toBe(0);
    await page.getByLabel("Priority").fill("9");
    await press(page, "Save");
    await expect
      .poll(() => served.app.tasks.get("a"))
      .toMatchObject({ priority: 9, input: { card: CARD } });
  },
  "an edit rounds no number, and silently undoes nobody's change": async (browser: Browser) => {
    await using served = await serveDashboard();
    const { app } = served;
    await app.tasks.enqueue("ship", { order: 1 }, { id: "a" });
    await using watched = await openPage(browser, `${served.url}#/task/a`);
    const { page } = watched;
    await choose(page, "Edit…");
    const input = page.getByLabel("Input (JSON)");
    await input.fill('{ "order": 12345678901234567891 }');
    await press(page, "Save");
    await alerted(page, "would lose precision");
    await input.fill("");
    await alerted(page, "Enter a value.");
    await input.fill('{ "order": 2 }');
    await app.tasks.edit("a", { queue: "express", input: { order: 3 } });
    await page.getByRole("link", { name: "express" }).waitFor();
    await press(page, "Save");
    await alerted(page, /changed/);
    expect((await app.tasks.get("a"))?.input).toEqual({ order: 3 });
    await press(page, "Save");
    await expect
      .poll(() => app.tasks.get("a"))
      .toMatchObject({ queue: "express", input: { order: 2 } });
  },
  "a task whose definition is unknown needs a queue": async (browser: Browser) => {
    await using served = await serveDashboard();
    await using watched = await openPage(browser, `${served.url}#/kind/refund`);
    const { page } = watched;
    await page.getByText("Enqueue a task").click();
    await page.getByText("etask dashboard --app FILE").waitFor();
    await press(page, "Enqueue");
    await alerted(page, "Enter a value.");
    await page.getByLabel("Into queue").fill("payments");
    await press(page, "Enqueue");
    await expect
      .poll(async () => (await served.app.tasks.list()).items)
      .toMatchObject([{ queue: "payments" }]);
  },
  "a workflow gets the signal that it waits for": async (browser: Browser) => {
    const approved = defineSignal<{ by: string }>("approved");
    const order = defineTask({
      name: "order",
      run: (_: undefined, ctx) => ctx.waitFor(approved, { as: "first approval" }),
    });
    await using served = await serveDashboard([order]);
    await served.app.createWorker({ awake: 0 }).start();
    const task = await order.delay(undefined, { id: "order-7" });
    await using watched = await openPage(browser, `${served.url}#/task/order-7`);
    const { page } = watched;
    await page.getByRole("button", { name: "Send a signal…" }).click();
    await expect
      .poll(() => page.getByLabel("Signal", { exact: true }).inputValue())
      .toBe("approved");
    await page.getByLabel("Value (JSON)").fill('{ "by": "on-call" }');
    await press(page, "Send");
    expect(await task.result()).toEqual({ by: "on-call" });
  },
  "a workflow is retried from the step that is chosen": async (browser: Browser) => {
    const ran: string[] = [];
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => {
        for (const step of ["charge", "ship", "mail"]) await ctx.step(step, () => ran.push(step));
      },
    });
    await using served = await serveDashboard([order]);
    await served.app.createWorker().start();
    await (await order.delay(undefined, { id: "order-7" })).result();
    await using watched = await openPage(browser, `${served.url}#/task/order-7`);
    const { page } = watched;
    await choose(page, "Retry from a step…");
    await page.getByLabel("Step to retry from").selectOption("ship");
    await page.getByRole("button", { name: "Retry from this step" }).click();
    await press(page, "Retry");
    await expect.poll(() => ran).toEqual(["charge", "ship", "mail", "ship", "mail"]);
  },
};

describe("forms", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test.each(Object.entries(stories))("%s", (_name, story) => story(browser));
});
