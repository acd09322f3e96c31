/** Forms save what they showed, and nothing else, in a real browser. */
import type { Browser, Page, Route } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Queue } from "../../../src/bullmq/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { choose, failAll, goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

const CARD = "4111111111111111";

function press(page: Page, name: string): Promise<void> {
  return page.locator("form").getByRole("button", { name, exact: true }).click();
}

function alerted(page: Page, text: string | RegExp): Promise<void> {
  return page.getByRole("alert").getByText(text).waitFor();
}

/** Lets a request of this operation arrive, and drops its answer while its button is busy. */
async function pressAndLose(page: Page, operation: string, name: string): Promise<void> {
  const arrived = Promise.withResolvers<Route>();
  await page.route(`**/api/${operation}`, arrived.resolve, { times: 1 });
  await press(page, name);
  const route = await arrived.promise;
  await route.fetch();
  await page.locator('button[aria-busy="true"]', { hasText: name }).waitFor();
  await route.abort();
  await alerted(page, /The server did not answer.* safe to send this again/);
}

const stories = {
  "a form whose answer was lost is safe to send again": async (browser: Browser) => {
    const approved = defineSignal("approved");
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => [await ctx.waitFor(approved), await ctx.waitFor(approved)],
    });
    await using served = await serveDashboard([order]);
    const { app } = served;
    const count = async () => (await app.tasks.list()).items.length;
    await app.schedules.create("nightly", { task: "order", cron: "0 3 1 1 *" });
    await using watched = await openPage(browser, `${served.url}#/kind/order`);
    const { page } = watched;
    await page.getByText("Enqueue a task").click();
    await pressAndLose(page, "act", "Enqueue");
    await press(page, "Enqueue");
    await page.getByText("enqueued. Your tries count as one.").waitFor();
    expect(await count()).toBe(1);
    // Typing ends the moment in which another click is taken for a slip.
    for (const text of ["1", ""]) await page.getByLabel(/^Input/).fill(text);
    await press(page, "Enqueue");
    await expect.poll(count).toBe(2);

    await goTo(page, "schedule/nightly");
    await page.getByRole("button", { name: "Run now" }).click();
    await pressAndLose(page, "act", "Run now");
    await press(page, "Run now");
    await page.getByText("created. Your tries count as one.").waitFor();
    expect(await count()).toBe(3);

    await app.createWorker({ awake: 0 }).start();
    const task = await order.delay(undefined, { id: "o" });
    await goTo(page, "task/o");
    await page.getByRole("button", { name: "Send a signal…" }).click();
    await expect
      .poll(() => page.getByLabel("Signal", { exact: true }).inputValue())
      .toBe("approved");
    await page.getByLabel("Value (JSON)").fill('"ada"');
    await pressAndLose(page, "tasks.signal", "Send");
    await press(page, "Send");
    await page.getByText("Signal approved sent.").waitFor();
    await app.tasks.signal("o", "approved", "bob");
    expect(await task.result()).toEqual(["ada", "bob"]);
  },
  "a signal that nothing waits for asks first": async (browser: Browser) => {
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => (await ctx.callback("pay", { timeout: "1h" })).result(),
    });
    await using served = await serveDashboard([order]);
    await served.app.createWorker({ awake: 0 }).start();
    await order.delay(undefined, { id: "o" });
    await using watched = await openPage(browser, `${served.url}#/task/o?form=signal`);
    const { page } = watched;
    await page.getByText("No signal completes its callback pay.").waitFor();
    expect(await page.getByLabel("Signal", { exact: true }).inputValue()).toBe("");
    await page.getByLabel("Signal", { exact: true }).fill("payed");
    await press(page, "Send");
    await page.getByRole("heading", { name: "This workflow does not wait for payed" }).waitFor();
    await press(page, "Don’t send");
    await alerted(page, "It was not sent.");
    await press(page, "Send");
    await press(page, "Send anyway");
    await page.getByText("Signal payed sent.").waitFor();
    expect((await served.app.tasks.tree("o"))?.unread).toEqual(["payed"]);
  },
  "a large input is corrected beside its list, and no other retry ignores that": async (
    browser: Browser,
  ) => {
    const load = defineTask({
      name: "load",
      run: (csv: string) => csv.length > 9 && Promise.reject(new Error("Long.")),
    });
    await using served = await serveDashboard([load]);
    const large = "x".repeat(85_000);
    const tasks = [await load.delay(large, { id: "a" }), await load.delay(large, { id: "b" })];
    await failAll(served.app, tasks);
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed&open=a`);
    const { page } = watched;
    await page.locator(".beside").getByRole("button", { name: "More", exact: true }).click();
    await page.getByRole("button", { name: "Retry with changes…" }).click();
    expect(await page.getByLabel("Input (JSON)").inputValue()).toBe(`"${large}"`);
    await page.getByLabel("Input (JSON)").fill('"short"');
    await page.getByLabel("Select a", { exact: true }).check();
    await page.locator('[data-id="a"] a').first().press("r");
    const refusal = page.getByText("Nothing was started: the form of a is open.");
    await refusal.waitFor();
    await refusal.waitFor({ state: "detached" });
    await page.getByLabel("Select b", { exact: true }).check();
    await page.getByRole("toolbar").getByRole("button", { name: "Retry", exact: true }).click();
    await refusal.waitFor();
    await press(page, "Retry");
    await page.getByText("a retried.").waitFor();
    expect(await served.app.tasks.get("a")).toMatchObject({ state: "pending", input: "short" });
    expect(await served.app.tasks.get("b")).toMatchObject({ state: "failed" });
  },
  "the data of a job is edited, and its name stays": async (browser: Browser) => {
    await using served = await serveDashboard();
    const queue = new Queue("mail", { app: served.app });
    await queue.add("welcome", { to: "bob" }, { jobId: "a" });
    await using watched = await openPage(browser, `${served.url}#/task/bull-mail.a`);
    const { page } = watched;
    await choose(page, "Edit…");
    await page.getByLabel("Data (JSON)").fill('{ "to": "ada" }');
    await press(page, "Save");
    await page.getByText("bull-mail.a changed.").waitFor();
    expect(await queue.getJob("a")).toMatchObject({ name: "welcome", data: { to: "ada" } });
    await queue.close();
  },
  "a retry begins at the step that ended the workflow": async (browser: Browser) => {
    const fail = () => Promise.reject(new Error("Declined."));
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => {
        await ctx.step("card", fail).catch(() => ctx.step("wallet", () => "paid"));
        await ctx.step("ship", fail);
      },
    });
    await using served = await serveDashboard([order]);
    await failAll(served.app, [await order.delay(undefined, { id: "o" })]);
    await using watched = await openPage(browser, `${served.url}#/task/o`);
    await choose(watched.page, "Retry from a step…");
    expect(await watched.page.getByLabel("Step to retry from").inputValue()).toBe("ship");
  },
  "numbers, times and sizes are read as in the command, and shown before they are saved": async (
    browser: Browser,
  ) => {
    const call = defineTask({ name: "call", limit: { starts: "20/1m" }, run: () => {} });
    await using served = await serveDashboard([call]);
    const { app } = served;
    await app.queues.set("mail", { timeout: { hard: "1h" }, retention: { failed: "30d" } });
    await using watched = await openPage(browser, `${served.url}#/queue/mail`);
    const { page } = watched;
    await page.getByText("Settings", { exact: true }).click();
    // Saving a default of 1 h would end the four days of a chosen id.
    expect(await page.getByLabel("Keep succeeded tasks for").inputValue()).toBe("");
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
    // A pause changes the queue, but nothing that the form shows.
    await page.getByRole("button", { name: "Pause", exact: true }).click();
    await press(page, "Pause");
    await page.getByText("None of its tasks are running.").waitFor();
    await press(page, "Save");
    await page.getByText("mail updated.").waitFor();
    expect((await app.queues.get("mail")).settings).toMatchObject({
      timeout: { hardMs: 3_600_000 },
      retention: { succeededMs: 5_400_000 },
      keep: { count: 10_000, bytes: 67_108_864 },
    });

    await page.locator(".facts").getByText("10,000").waitFor();
    const held = Promise.withResolvers<Route>();
    await page.route("**/api/act", held.resolve, { times: 1 });
    await page.getByRole("button", { name: "Resume", exact: true }).click();
    await page.locator('button[aria-busy="true"]', { hasText: "Resume" }).waitFor();
    await (await held.promise).continue();
    await page.getByText("mail resumed.").waitFor();
    expect(await page.locator('[aria-busy="true"]').count()).toBe(0);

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
    await alerted(page, /has changed meanwhile/);
    expect((await app.tasks.get("a"))?.input).toEqual({ order: 3 });
    await press(page, "Save");
    await expect
      .poll(() => app.tasks.get("a"))
      .toMatchObject({ queue: "express", input: { order: 2 } });
  },
  "a task whose definition is unknown can be given a queue": async (browser: Browser) => {
    await using served = await serveDashboard();
    await using watched = await openPage(browser, `${served.url}#/kind/refund`);
    const { page } = watched;
    await page.getByText("Enqueue a task").click();
    await page.getByText("etask dashboard --app FILE").waitFor();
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
