/** The plan of a retry, and resolving a step, in a real browser. */
import axe from "axe-core";
import type { Browser, Page, Route } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { defineFailingDeploy } from "../../support/failed-deploy.ts";
import { defineFailingRefund } from "../../support/failed-refund.ts";
import { defineSync } from "../../support/failed-sync.ts";
import { choose, failAll, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

async function serveFailures() {
  const deploy = defineFailingDeploy();
  const served = await serveDashboard([deploy]);
  const tasks = ["risky", "safe"].map((id) => deploy.delay(id === "risky", { id }));
  await failAll(served.app, await Promise.all(tasks));
  return served;
}

function press(within: Pick<Page, "getByRole">, name: string): Promise<void> {
  return within.getByRole("button", { name, exact: true }).click();
}

test("recovery: a retry shows its plan, and waits for the answer", async () => {
  await using served = await serveFailures();
  await using watched = await openPage(browser, `${served.url}#/task/risky`);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  await choose(page, "Retry");
  await dialog.getByText("Warning:").waitFor();
  expect(await dialog.locator("dd").allTextContents()).toEqual(["vm, check", "install"]);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await press(dialog, "Cancel");
  expect(await served.app.tasks.get("risky")).toMatchObject({ state: "failed" });
  await choose(page, "Retry");
  await press(dialog, "Retry anyway");
  await page.getByText("risky retried.").waitFor();
  expect(watched.faults).toEqual([]);
});

test("recovery: a retry shows the start time that a cancelled task keeps", async () => {
  await using served = await serveDashboard([]);
  const at = new Date(Date.UTC(new Date().getUTCFullYear() + 1, 5, 15, 12));
  await (await served.app.tasks.enqueue("charge", 1, { id: "later", at })).cancel();
  await using watched = await openPage(browser, `${served.url}#/task/later`);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  await press(page.locator(".actions"), "Retry");
  const shown = await dialog.getByText("The task keeps its start time").textContent();
  expect(shown).toContain(`${at.getUTCFullYear()}`);
  await press(dialog, "Retry");
  await page.getByText("later retried.").waitFor();
  expect(await served.app.tasks.get("later")).toMatchObject({ state: "scheduled", dueAt: at });
  expect(watched.faults).toEqual([]);
});

test("recovery: a bulk retry says that cancelled tasks keep their start times", async () => {
  await using served = await serveDashboard([]);
  for (const n of [1, 2])
    await (await served.app.tasks.enqueue("charge", n, { in: "30d" })).cancel();
  await using watched = await openPage(browser, `${served.url}#/tasks?tab=all`);
  const { page } = watched;
  await page.getByLabel("Select all on this page").check();
  await press(page, "Retry");
  const question = page.getByRole("dialog").filter({ hasText: "Retry 2 tasks?" });
  expect(await question.textContent()).toContain("keeps that time");
});

test("recovery: a bulk retry skips a task with a warning, and says so", async () => {
  await using served = await serveFailures();
  await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed`);
  const { page } = watched;
  await press(page, "Retry all that match");
  await page.getByText("1 task will be retried.").waitFor();
  await press(page.getByRole("dialog"), "Retry");
  await page.getByText("1 retried. 1 skipped because of warnings (risky).").waitFor();
  expect((await served.app.tasks.failed()).items).toMatchObject([{ id: "risky" }]);
});

test.for([
  ["all that match", "#/tasks?tab=failed", "Retry all that match"],
  ["a selection", "#/tasks?tab=failed", "Retry"],
  ["an error", "#/errors", "Retry all"],
] as const)("recovery: one question about %s retries the accepted warnings", async (way) => {
  const [kind, path, button] = way;
  const sync = defineSync();
  await using served = await serveDashboard([sync]);
  const alerted = await sync.delayMany([["alert"], ["alert"], ["alert"]]);
  const refunded = await sync.delay(["refund"], { id: "refunded" });
  const once = await sync.delay(["alert"], { id: "once", atMostOnce: true });
  await failAll(served.app, [...alerted, refunded, once]);
  await using watched = await openPage(browser, served.url + path);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  if (kind === "a selection") await page.getByLabel("Select all on this page").check();
  await press(page, button);
  await dialog.getByText("1 skipped because their work may be done (once).").waitFor();
  expect(await dialog.getByRole("checkbox").count()).toBe(2);
  await dialog.getByText("0 tasks will be retried.").waitFor();
  await dialog.getByLabel(/Accept for 3 tasks, such as .* keeps "alert"/).check();
  await dialog.getByText("3 tasks will be retried.").waitFor();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await press(dialog, "Retry");
  await page.getByText("3 retried. 1 skipped because of warnings (refunded).").waitFor();
  const { items } = await served.app.tasks.failed();
  expect(items.map(({ id }) => id).sort()).toEqual(["once", "refunded"]);
  expect(watched.faults).toEqual([]);
});

test("recovery: a card's question offers the tasks with warnings too", async () => {
  const sync = defineSync();
  await using served = await serveDashboard([sync]);
  await failAll(served.app, await sync.delayMany([["alert"], ["alert"]]));
  await failAll(served.app, await sync.delayMany([[], [], [], [], []]));
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  await press(page.locator(".concerns"), "Retry all");
  await page.getByLabel("Accept for 2 tasks").check();
  await press(page.getByRole("dialog"), "Retry");
  await page.getByText("7 retried.").waitFor();
  expect((await served.app.tasks.failed()).items).toEqual([]);
});

const send = defineTask({ name: "send", run: (text: string) => Promise.reject(new Error(text)) });

test("recovery: one message of a group is retried, and a cut request says how far it got", async () => {
  await using served = await serveDashboard([send]);
  const bounces = Array.from({ length: 1_005 }, (_, n) => `SMTP ${n < 2 ? 550 : 421} for u${n}`);
  await failAll(served.app, await send.delayMany(bounces));
  await using watched = await openPage(browser, `${served.url}#/errors`);
  const { page } = watched;
  const button = page.locator(".messages p", { hasText: "1,003 ×SMTP 421" }).getByRole("button");
  const second = Promise.withResolvers<Route>();
  await page.route("**/api/act", (route) =>
    route.request().postDataJSON().cursor ? second.resolve(route) : route.continue(),
  );
  await button.waitFor();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await button.click();
  await press(page.getByRole("dialog", { name: "Retry 1,003 failed tasks?" }), "Retry these");
  const route = await second.promise;
  expect(await page.locator('button[aria-busy="true"]').count()).toBe(1);
  await route.abort();
  await page
    .getByText("1,000 retried, the rest not confirmed: The server did not answer.")
    .waitFor();
  const { items } = await served.app.tasks.failed();
  const codes = items.map(({ error }) => error.message.slice(5, 8));
  expect(codes.sort()).toEqual(["421", "421", "421", "550", "550"]);
});

test("recovery: a retry of all that match names its filter, and needs failed tasks", async () => {
  const fine = defineTask({ name: "fine", run: () => {} });
  await using served = await serveDashboard([send, fine]);
  await failAll(served.app, [await send.delay("Full.", { id: "a1" }), await fine.delay(undefined)]);
  await using watched = await openPage(browser, `${served.url}#/tasks?name=send&prefix=a`);
  const { page } = watched;
  await press(page, "Retry all that match");
  const filter = "with the name “send” and an id that starts with “a” that failed";
  await page.getByText(`All matching tasks ${filter}, such as a1.`).waitFor();
  await press(page.getByRole("dialog"), "Cancel");
  await goTo(page, "tasks?tab=succeeded");
  await page.getByRole("cell", { name: "fine" }).first().waitFor();
  expect(await page.getByRole("button", { name: "Retry all that match" }).count()).toBe(0);
});

/** `once-1` and `once-2` have `atMostOnce`, and `plain` has not. */
async function servePayouts() {
  const run = (_: null) => Promise.reject(new Error("504 Gateway Timeout"));
  const payout = defineTask({ name: "payout", run });
  const served = await serveDashboard([payout]);
  const tasks = ["once-1", "once-2", "plain"].map((id) =>
    payout.delay(null, { id, atMostOnce: id !== "plain" }),
  );
  await failAll(served.app, await Promise.all(tasks));
  const failed = async () => (await served.app.tasks.failed()).items.map(({ id }) => id).sort();
  return Object.assign(served, { failed });
}

test("recovery: the retry of work that may be done asks, and leads to Resolve", async () => {
  await using served = await servePayouts();
  await using watched = await openPage(browser, `${served.url}#/task/once-1`);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  await choose(page, "Retry");
  await dialog.getByText("Caution:").waitFor();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  expect(await dialog.locator("button.danger").textContent()).toBe("Retry anyway");
  await dialog.getByRole("link", { name: "Check the task and resolve it" }).click();
  await page.getByLabel("Result (JSON)").fill("null");
  await press(page, "Continue");
  await press(dialog, "Resolve");
  await page.getByText("Resolved payout.").waitFor();
  expect(await served.app.tasks.get("once-1")).toMatchObject({ state: "succeeded", attempt: 1 });
  expect(watched.faults).toEqual([]);
});

test.for([
  ["a filter", "#/tasks?tab=failed", "Retry all that match", "Retry all"],
  ["a queue", "#/queue/default?tab=failed", "Retry all that match", "Retry all"],
  ["a selection", "#/tasks?tab=failed", "Retry", "Retry"],
  ["an error", "#/errors", "Retry all", "Retry all"],
] as const)("recovery: a retry of %s asks about work that may be done", async (way) => {
  const [kind, path, button, yes] = way;
  await using served = await servePayouts();
  await using watched = await openPage(browser, served.url + path);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  await page.getByText("504 Gateway Timeout").first().waitFor();
  if (kind === "a selection") await page.getByLabel("Select all on this page").check();
  await press(page, button);
  await dialog.waitFor();
  await press(dialog, yes);
  await dialog.getByText("The work of 2 tasks may be done already").waitFor();
  expect((await dialog.getByRole("link").allTextContents()).sort()).toEqual(["once-1", "once-2"]);
  expect(await served.failed()).toEqual(["once-1", "once-2"]);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await served.app.tasks.resolve("once-1", { result: null });
  await dialog.getByLabel("Type 2 to confirm").fill("2");
  await press(dialog, "Retry anyway");
  await expect.poll(served.failed).toEqual([]);
  expect(await served.app.tasks.get("once-1")).toMatchObject({ state: "succeeded" });
  expect(watched.faults).toEqual([]);
});

test("recovery: a finding's button skips the tasks that have cautions", async () => {
  const mail = defineTask({ name: "mail", run: () => Promise.reject(new Error("Full.")) });
  await using served = await serveDashboard([mail]);
  await failAll(served.app, [await mail.delay(undefined), await mail.delay(undefined)]);
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  await press(page.locator(".concerns"), "Retry all");
  await page.getByRole("dialog").waitFor();
  const sent = page.waitForRequest((request) => /"action":"retry"/.test(request.postData() ?? ""));
  await press(page.getByRole("dialog"), "Retry all");
  expect((await sent).postDataJSON()).toMatchObject({ skipWarnings: true, skipCautions: true });
});

test("recovery: the failed step is resolved with the result that is typed", async () => {
  await using served = await serveFailures();
  await using watched = await openPage(browser, `${served.url}#/task/safe`);
  const { page } = watched;
  await choose(page, "Resolve…");
  await page.getByLabel("Step to resolve").waitFor();
  expect(await page.getByLabel("Step to resolve").inputValue()).toBe("check");
  await page.getByLabel("Result (JSON)").fill('{ "healthy": true }');
  await press(page, "Continue");
  await press(page.getByRole("dialog"), "Resolve");
  await page.getByText("Resolved check.").waitFor();
  await served.app.createWorker().start();
  expect(await served.app.tasks.handle("safe").result()).toEqual({ healthy: true });
  expect(watched.faults).toEqual([]);
});

test("recovery: a failed undo is dismissed on the first page", async () => {
  const order = defineFailingRefund();
  await using served = await serveDashboard([order]);
  await failAll(served.app, [await order.delay(undefined, { id: "o" })]);
  await using watched = await openPage(browser, served.url);
  await press(watched.page, "Dismiss");
  await press(watched.page.getByRole("dialog"), "Dismiss");
  await watched.page.getByText("o dismissed.").waitFor();
  expect((await served.app.findings.list()).items).toEqual([]);
});
