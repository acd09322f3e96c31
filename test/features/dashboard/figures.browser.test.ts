/** The figures and names that several pages share, in a real browser. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { MINUTE_MS } from "../../../src/base/time/minute.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { Statistics } from "../../../src/task/records/statistics.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { failAll, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

test("figures: task types show the exact mean, then ranges, and say what Failed counts", async () => {
  await using served = await serveDashboard();
  const statistics = new Statistics();
  for (const lastedMs of [20_000, 20_000, 20_000, 60_000])
    statistics.note({ queue: "default", name: "nap", ranMs: 200, lastedMs }, "succeeded");
  const key = minuteStatKey(Date.now() - 2 * MINUTE_MS, "0123456789abcdef");
  const writes = [put(key, encodeRecord({ kinds: statistics.kinds }))];
  await served.app.store.commit([{ guards: [], writes }]);
  await using watched = await openPage(browser, `${served.url}#/kinds`);
  const { page } = watched;
  for (const name of ["200 ms median 200 ms p95 200 ms", "30s median 10–30s p95 30–60s"])
    await page.getByRole("cell", { name, exact: true }).waitFor();
  await page.getByRole("columnheader", { name: "Failed, incl. steps" }).waitFor();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await goTo(page, "overview");
  await page.getByRole("link", { name: "Failed 0 excl. steps" }).waitFor();
  await page.getByText("95th percentile, at most").first().waitFor();
  expect(watched.faults).toEqual([]);
});

test("figures: lists have counts until they are filtered, and rare filters are folded", async () => {
  const send = defineTask({ name: "send", run: () => Promise.reject(new Error("full")) });
  await using served = await serveDashboard([send]);
  await failAll(served.app, [await send.delay(undefined, { id: "bad" })]);
  await send.delayMany([undefined, undefined], { queue: "mail" });
  await send.delay(undefined, { in: "1h", tags: ["acme"] });
  await using watched = await openPage(browser, `${served.url}#/tasks`);
  const { page } = watched;
  const counted = () => page.locator(".tabs a:has(.count)").allTextContents();
  await expect.poll(counted).toEqual(["Waiting 2", "Scheduled 1", "Running 0", "Failed 1"]);
  const duration = page.locator('[data-id="bad"] [data-label="Duration"]');
  expect(await duration.innerText()).toMatch(/^\d.*s$/);

  const tag = page.getByRole("searchbox", { name: "Tag" });
  expect(await tag.isVisible()).toBe(false);
  await page.getByRole("button", { name: "More filters" }).press("Enter");
  await tag.fill("acme");
  await tag.press("Enter");
  await expect.poll(counted).toEqual([]);
  await page.reload();
  await tag.waitFor();
  await page.getByRole("button", { name: "More filters" }).click();
  await page.getByRole("button", { name: "More filters · Tag: acme" }).waitFor();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });

  await goTo(page, "queue/mail");
  await expect.poll(counted).toEqual(["Waiting 2", "Scheduled 0", "Running 0", "Failed 0"]);
  expect(watched.faults).toEqual([]);
});

test.each([
  ["in memory", "10m", "running"],
  ["asleep", 0, "scheduled"],
] as const)(
  "figures: a workflow that waits %s is in progress on every page",
  async (_, awake, tab) => {
    const nap = defineTask({ name: "nap", run: (_: unknown, ctx) => ctx.sleep("rest", "9m") });
    await using served = await serveDashboard([nap], { authorize: () => ["read"] });
    const { app } = served;
    const options = { concurrency: 8, drain: 0, leaseTtl: LONG_LEASE_MS };
    await app.createWorker({ ...options, awake, name: "web-1", release: "v2.4.1" }).start();
    await app.schedules.create("nightly", { task: "nap", every: "1d" });
    const { id } = await app.schedules.trigger("nightly");
    await expect.poll(async () => (await app.tasks.get(id))?.waitsFor).toBe("rest");
    await using watched = await openPage(browser, `${served.url}#/tasks`);
    const { page } = watched;
    for (const hash of ["tasks", `tasks?tab=${tab}`, "tasks?tab=workflows", "schedule/nightly"]) {
      await goTo(page, hash);
      await page.locator("main .state", { hasText: "in progress" }).waitFor();
    }
    await goTo(page, `task/${encodeURIComponent(id)}`);
    await page.locator(".subject").getByText("in progress").waitFor();
    expect(await page.locator(".why").innerText()).not.toContain("running");
    await page.getByText("History", { exact: true }).click();
    await page.locator(".history").waitFor();
    expect(await page.locator(".history").innerText()).not.toContain("scheduled");
    await goTo(page, "workers");
    const runs = awake ? "1 workflow in progress" : "nothing";
    await page.getByRole("row", { name: `web-1 v2.4.1 0 / 8 ${runs}` }).waitFor();
    await goTo(page, "overview");
    await page.getByText("0 of 8 slots in use").waitFor();
    expect(watched.faults).toEqual([]);
  },
);
