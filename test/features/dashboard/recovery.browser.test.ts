/** The plan of a retry, and resolving a step, in a real browser. */
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { defineFailingDeploy } from "../../support/failed-deploy.ts";
import { defineFailingRefund } from "../../support/failed-refund.ts";
import { choose, failAll, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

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

test("recovery: a bulk retry skips a task with a warning, and says so", async () => {
  await using served = await serveFailures();
  await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed`);
  const { page } = watched;
  await press(page, "Retry all that match");
  await press(page.getByRole("dialog"), "Retry all");
  await page.getByText("1 retried. 1 skipped because of warnings (risky).").waitFor();
  expect((await served.app.tasks.failed()).items).toMatchObject([{ id: "risky" }]);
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
