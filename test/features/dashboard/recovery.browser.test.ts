/** The plan of a retry, and resolving a step, in a real browser. */
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { defineFailingDeploy } from "../../support/failed-deploy.ts";
import { defineFailingRefund } from "../../support/failed-refund.ts";
import { failAll, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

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
  await press(page, "Retry");
  await dialog.getByText("Warning:").waitFor();
  expect(await dialog.locator("dd").allTextContents()).toEqual(["vm, check", "install"]);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await press(dialog, "Cancel");
  expect(await served.app.tasks.get("risky")).toMatchObject({ state: "failed" });
  await press(page, "Retry");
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

test("recovery: the failed step is resolved with the result that is typed", async () => {
  await using served = await serveFailures();
  await using watched = await openPage(browser, `${served.url}#/task/safe`);
  const { page } = watched;
  await page.getByLabel("Step to retry from").waitFor();
  await press(page, "Resolve…");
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
