/** The nodes in the list of tasks and in a rollout's steps, in a real browser. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { serveAgent } from "../../../src/kinds/rpc/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { until } from "../fleets/cluster.ts";
import { repair, rollout, TASKS } from "../fleets/rollout.ts";
import { goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

test.each([1_280, 390])("tasks and steps name their nodes at %i px", async (width) => {
  await using served = await serveDashboard(TASKS);
  const { app, url } = served;
  await using _agent = await serveAgent({
    store: app.store,
    leaseTtl: LONG_LEASE_MS,
    name: "a1",
    methods: { work() {} },
  });
  await app.createWorker({ drain: 0 }).start();
  await rollout.delay(["a1", "a2", "a3", "b1"], { id: "r" });
  await repair.delay(undefined, { id: "any" });
  const waiting = async () => (await app.tasks.list()).items.filter((task) => task.waitsForNode);
  await until(async () => (await waiting()).length === 3);
  await using watched = await openPage(browser, `${url}#/tasks`, { width, colorScheme: "light" });
  const { page } = watched;
  const sees = async (text: string) => {
    await page.locator("tr, li").filter({ hasText: text }).last().waitFor();
    await page.evaluate(axe.source);
    expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  };
  await sees("waits for rack=z");
  await page.getByRole("button", { name: "More filters" }).click();
  await page.getByRole("searchbox", { name: "Node", exact: true }).fill("b1");
  await page.keyboard.press("Enter");
  await expect.poll(() => page.locator("tr[data-id]").count()).toBe(1);
  await sees("waits for b1");
  await goTo(page, "task/r%2Fnode.renew.00003");
  await sees("reboot b1");
  await goTo(page, "task/r");
  await sees("node.renew.00003 b1");
  await goTo(page, "task/r?steps=timeline");
  await page.getByRole("region", { name: "Timeline" }).waitFor();
  await sees("node.renew.00000 a1");
  expect(watched.faults).toEqual([]);
});
