/** What a task's page leads with in each state, and where its actions are, in a real browser. */
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { divergedOrders } from "../../support/diverged-orders.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { choose, failAll, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

const HOURLY = { attempts: 3, backoff: "constant", delay: "1h" } as const;
const approved = defineSignal("approved");
const refuse = () => Promise.reject(new Error("The bank is closed. Try tomorrow"));
const pay = defineTask({ name: "pay", run: refuse });

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

/** The enabled buttons beside the menu. A `*` marks a highlighted one, wherever it is. */
async function buttonsOf(page: Page): Promise<string[]> {
  const buttons = await page.locator(".heading .actions > :enabled, button.strong").all();
  const labels = buttons.map(async (button) => {
    const mark = (await button.getAttribute("class")) === "strong" ? "*" : "";
    return `${await button.innerText()}${mark}`;
  });
  return Promise.all(labels);
}

async function dangersOf(page: Page): Promise<string[]> {
  await page.getByRole("button", { name: "More" }).click();
  await page.locator(".menu ul").waitFor();
  const labels = await page.locator(".menu .bad").allTextContents();
  await page.keyboard.press("Escape");
  return labels;
}

const WORKFLOWS = [
  defineTask({ name: "sleeping", run: (_: unknown, ctx) => ctx.sleep("nap", "1h") }),
  defineTask({ name: "asking", run: (_: unknown, ctx) => ctx.waitFor(approved) }),
  defineTask({
    name: "undo-failed",
    async run(_: unknown, ctx) {
      await ctx.step("charge", () => 1, { undo: refuse, undoRetry: { attempts: 1 } });
      await ctx.step("ship", refuse);
    },
  }),
];

const STATES = [
  ["failed", /^Error: The bank is closed$/, ["Retry*"], ["Remove"]],
  ["unique", /^Error: The bank is closed$/, ["Retry"], ["Remove"]],
  ["once", /^Error: The bank is closed$/, ["Resolve…"], ["Retry", "Remove"]],
  ["unknown", /^The work was interrupted after it had started$/, ["Resolve…"], ["Retry", "Remove"]],
  ["undo-failed", /^Error: The bank is closed$/, ["Retry undos*"], ["Remove"]],
  ["backoff", /^Attempt 2 starts in [^.]*$/, ["Run now", "Cancel"], ["Remove"]],
  ["later", /^It is due in [^.]*$/, ["Run now", "Cancel"], ["Remove"]],
  ["waiting", /^No live worker serves queue other$/, ["Cancel"], ["Remove"]],
  ["cancelled", /^It was cancelled/, ["Retry"], ["Remove"]],
  ["sleeping", /a timer in [^.]*$/, ["Cancel"], ["End without undos"]],
  ["asking", /signal approved$/, ["Send a signal…", "Cancel"], ["End without undos"]],
] as const;

test("task page: each state has one sentence, and highlights only safe help", async () => {
  const retried = defineTask({ name: "retried", retry: HOURLY, run: refuse });
  const { task: held, calls } = defineHeldTask("held", { atMostOnce: true });
  await using served = await serveDashboard([pay, retried, held, ...WORKFLOWS]);
  const { app } = served;
  await failAll(app, [
    await app.tasks.enqueue("pay", 0, { id: "failed" }),
    await app.tasks.enqueue("pay", 0, { id: "unique", unique: "key" }),
    await app.tasks.enqueue("pay", 0, { id: "once", atMostOnce: true }),
  ]);
  await app.createWorker({ queues: ["default"], awake: 0 }).start();
  const worker = app.createWorker({ queues: ["lost"], drain: 0 });
  await worker.start();
  for (const { name } of WORKFLOWS) await app.tasks.enqueue(name, 0, { id: name });
  await app.tasks.enqueue("retried", 0, { id: "backoff" });
  await app.tasks.enqueue("held", 0, { id: "unknown", queue: "lost" });
  await app.tasks.enqueue("pay", 0, { id: "waiting", queue: "other" });
  for (const id of ["later", "cancelled"]) await app.tasks.enqueue("pay", 0, { id, in: "1h" });
  await app.tasks.cancel("cancelled");
  const ids = ["sleeping", "asking", "backoff", "undo-failed"];
  await expect
    .poll(() => Promise.all(ids.map((id) => app.tasks.get(id))))
    .toMatchObject([
      { state: "scheduled" },
      { state: "scheduled" },
      { state: "scheduled" },
      { state: "failed" },
    ]);
  await expect.poll(() => calls.length).toBe(1);
  await worker.stop();

  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  for (const [id, lead, buttons, dangers] of STATES) {
    await goTo(page, `task/${id}`);
    await page.locator(".subject code").getByText(id, { exact: true }).waitFor();
    await expect.poll(() => page.locator(".lead").innerText(), { message: id }).toMatch(lead);
    await expect.poll(() => buttonsOf(page), { message: id }).toEqual(buttons);
    expect(await dangersOf(page), id).toEqual(dangers);
    const hasError = (await app.tasks.get(id))?.error !== undefined;
    expect(await page.locator(".message:visible").count(), id).toBe(hasError ? 1 : 0);
  }
  expect(watched.faults).toEqual([]);
});

test("task page: a paused workflow says its cause once, and highlights no button", async () => {
  const { order, pause } = divergedOrders();
  await using served = await serveDashboard([order], {}, { beat: false });
  await pause(served.app, ["o1"], "charge card");
  const phone = { width: 360, colorScheme: "dark" } as const;
  await using watched = await openPage(browser, `${served.url}#/task/o1`, phone);
  const { page } = watched;
  await expect.poll(() => buttonsOf(page)).toEqual(["Try again now", "Cancel"]);
  expect(await page.locator(".why").innerText()).toMatch(
    /^It is paused, [^.]* "charge card" where the history has the step "charge"\n/,
  );
  expect(await page.locator(".reason-caution").innerText()).toMatch(/^Caution: A rollback/);
  expect((await page.locator(".why").innerText()).match(/where the history/g)).toHaveLength(1);
  expect(await dangersOf(page)).toEqual(["Accept code", "End without undos"]);
  await expect.poll(() => page.locator(".subject .state").innerText()).toBe("paused");
  await page.getByRole("button", { name: "More" }).click();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await goTo(page, "tasks?tab=workflows");
  await expect
    .poll(() => page.locator('[data-id="o1"]').innerText())
    .toMatch(/^\s*paused\b.* ago\s.*a fix of its code/s);
  expect(watched.faults).toEqual([]);
});

test("task page: the advised retry ends the backoff of a step", async () => {
  let tries = 0;
  const call = () => (++tries === 1 ? refuse() : "paid");
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) => ctx.step("pay", call, { retry: HOURLY }),
  });
  await using served = await serveDashboard([order]);
  await served.app.createWorker({ awake: 0 }).start();
  const handle = await order.delay(undefined);
  await using watched = await openPage(browser, `${served.url}#/task/${handle.id}`);
  const { page } = watched;
  await expect.poll(() => buttonsOf(page)).toEqual(["Retry now*", "Cancel"]);
  await page.getByRole("button", { name: "Retry now" }).click();
  expect(await handle.result()).toBe("paid");
});

test("task page: the menu and its forms work by keyboard, beside a list too", async () => {
  await using served = await serveDashboard([pay]);
  await failAll(served.app, [await pay.delay(undefined, { id: "p" })]);
  await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed&open=p`);
  const { page } = watched;
  const beside = page.locator(".beside");
  const focused = () => page.locator(":focus").innerText();
  const press = async (...keys: string[]) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await beside.getByRole("button", { name: "More" }).focus();
  await press("Enter", "Tab", "Escape");
  await expect.poll(focused).toMatch(/^More/);
  expect([await beside.count(), await page.locator(".menu ul").count()]).toEqual([1, 0]);
  await press("Enter", "Tab", "Enter");
  await expect.poll(focused).toMatch(/^Retry with changes\s+Close/);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await press("Tab", "Enter");
  await expect.poll(focused).toMatch(/^More/);

  await goTo(page, "task/p");
  await choose(page, "Remove");
  await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
  await expect.poll(() => served.app.tasks.get("p")).toBeUndefined();
});

test("a schedule is removed from its menu, and a store without statistics says so", async () => {
  await using served = await serveDashboard([pay]);
  await served.app.schedules.create("bills", { task: "pay", cron: "0 3 1 1 *" });
  await using watched = await openPage(browser, `${served.url}#/kind/pay`);
  const { page } = watched;
  await page.getByText("No statistics yet.").waitFor();
  await goTo(page, "schedule/bills");
  await choose(page, "Remove");
  await page.getByRole("dialog").getByText("Remove bills?").waitFor();
});

test("a queue's tasks are removed or purged from menus, which fit a phone", async () => {
  await using served = await serveDashboard([pay]);
  const { app } = served;
  for (const id of ["a", "b"]) await app.tasks.enqueue("pay", undefined, { id });
  const phone = { width: 360, colorScheme: "light" } as const;
  await using watched = await openPage(browser, `${served.url}#/queue/default`, phone);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  await page.getByLabel("Select a", { exact: true }).check();
  expect(await page.getByRole("button", { name: /^(Purge|Remove|Cancel all)/ }).count()).toBe(0);
  await page.getByRole("button", { name: "More for tasks" }).click();
  expect((await page.locator(".menu ul").boundingBox())?.x).toBeGreaterThanOrEqual(0);
  await page.keyboard.press("Escape");
  await choose(page, "Remove", "More for tasks");
  await dialog.getByRole("button", { name: "Remove" }).click();
  await expect.poll(() => app.tasks.get("a")).toBeUndefined();
  expect(await app.tasks.get("b")).toBeDefined();

  await choose(page, "Purge");
  await dialog.getByRole("textbox").fill("default");
  await dialog.getByRole("button", { name: "Remove them" }).click();
  await expect.poll(() => app.tasks.get("b")).toBeUndefined();
});

test("task page: a workflow shows the percentage and the reason of its step, on a phone too", async () => {
  const { task: format, calls } = defineHeldTask("disk.format");
  const replace = defineTask({ name: "replace", run: (_: unknown, ctx) => ctx.run(format) });
  const repair = defineTask({ name: "repair", run: (_: unknown, ctx) => ctx.run(replace) });
  await using served = await serveDashboard([format, replace, repair]);
  await served.app.createWorker({ awake: 0, drain: 0 }).start();
  await repair.delay(undefined, { id: "r" });
  await expect.poll(() => calls.length).toBe(1);
  for (const [id, step, width, percent] of [
    ["r/replace", "disk.format", 1_280, 30],
    ["r", "replace › disk.format", 360, 70],
  ] as const) {
    const look = { width, colorScheme: "light" } as const;
    await using watched = await openPage(browser, `${served.url}#/task/${id}`, look);
    const { page, faults } = watched;
    await page.getByText(/is waiting for step disk\.format: attempt 1 has been running/).waitFor();
    calls[0]?.ctx.progress(percent);
    const fact = page.locator(".why .facts > div", { hasText: `progress of ${step}` });
    await fact.getByText(`${percent} %`).waitFor();
    await page.evaluate(axe.source);
    expect([await page.evaluate(JUDGE), faults]).toEqual([{ violations: [], tooWide: 0 }, []]);
  }
});
