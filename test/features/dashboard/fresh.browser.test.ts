import { setTimeout as sleep } from "node:timers/promises";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startEtcd } from "../../support/etcd-server.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Awaited<ReturnType<typeof startBrowser>>;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

/** Run in the page. Its timer is due after the one that updates the header. */
const SAYS_LIVE_WITHOUT = (pattern: RegExp) => `new Promise((resolve) => setTimeout(() => resolve(
  document.querySelector(".live") !== null && !${pattern}.test(document.body.innerText)
), 400))`;

/**
 * Waits for a stored change to appear. After 2 s the page must have it, or else not say "Live",
 * which holds on a slow machine too.
 */
async function expectSoon(page: Page, pattern: RegExp) {
  const text = () => page.locator("main").innerText();
  const shown = Promise.resolve(expect.poll(text).toMatch(pattern));
  await Promise.race([shown, sleep(2_500)]);
  expect(await page.evaluate(SAYS_LIVE_WITHOUT(pattern)), `${pattern}`).toBe(false);
  await shown;
}

test.each([
  ["PostgreSQL", () => startPostgres()],
  ["etcd", () => startEtcd()],
])("the page follows a logging task and a draining queue on %s", async (_name, start) => {
  await using server = await start();
  const { task, calls } = defineHeldTask("copy");
  await using served = await serveDashboard([task], {}, { store: server.url });
  const { app } = served;
  await app.createWorker({ concurrency: 1, drain: 0 }).start();
  const { id } = await task.delay();
  await expect.poll(() => calls.length).toBe(1);
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  for (const other of ["queues", "workers", "errors", `task/${id}`]) await goTo(page, other);

  for (const row of [20, 40, 60]) {
    calls[0]?.ctx.progress(row);
    calls[0]?.ctx.log(`copied row ${row}`);
    await expect.poll(async () => (await app.tasks.get(id))?.progress?.percent).toBe(row);
    await expect.poll(async () => (await app.tasks.log(id)).lines.length).toBe(row / 20);
    await expectSoon(page, new RegExp(`${row} ?%[^]*copied row ${row}`));
  }

  await app.queues.pause("default");
  calls[0]?.end.resolve(undefined);
  await task.delayMany(Array.from({ length: 4 }, () => undefined));
  await goTo(page, "queue/default");
  await expectSoon(page, /Waiting\s+4\b/);
  await page.getByRole("button", { name: "Resume", exact: true }).click();
  for (const waiting of [3, 2, 1, 0]) {
    await expect.poll(() => calls.length).toBe(5 - waiting);
    await expectSoon(page, new RegExp(`Waiting\\s+${waiting}\\b`));
    calls.at(-1)?.end.resolve(undefined);
  }
  expect(watched.faults).toEqual([]);
});

test("the page says its age, and reads afresh after a reload and after an action", async () => {
  await using served = await serveDashboard();
  await served.app.tasks.enqueue("send", 1, { queue: "mail" });
  await using watched = await openPage(browser, `${served.url}#/health`);
  const { page } = watched;
  await page.getByText(/^\d+s old$/).waitFor();
  /** The earliest time at which the next connection's answers may have been read. */
  const nextReadAfter = async (cause: () => Promise<unknown>) => {
    const [request] = await Promise.all([page.waitForRequest(/api\/follow/), cause()]);
    return Date.now() - Number(new URL(request.url()).searchParams.get("maxAgeMs"));
  };
  const reloadedAt = Date.now();
  expect(await nextReadAfter(() => page.reload())).toBeGreaterThanOrEqual(reloadedAt);

  await served.app.queues.pause("mail");
  await goTo(page, "queue/mail");
  await page.getByText("Live", { exact: true }).waitFor();
  const actedAt = Date.now();
  await page.getByRole("button", { name: "Resume", exact: true }).click();
  await page.getByRole("button", { name: /^Pause/ }).waitFor();
  expect(await nextReadAfter(() => goTo(page, "queues"))).toBeGreaterThanOrEqual(actedAt);
});
