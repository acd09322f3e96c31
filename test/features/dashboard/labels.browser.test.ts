/** Jobs of `etask/bullmq` in the lists, in a real browser. */
import axe from "axe-core";
import { expect, test } from "vitest";
import { Queue, Worker } from "../../../src/bullmq/index.ts";
import { failAlways } from "../bullmq/shop.ts";
import { goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

const LONG_QUEUE = "customer-notifications-transactional-email-delivery-europe-west-high-priority";
const NAMES = ["w".repeat(5_000), "<img src=x>", "password-reset"];
/** How far the list scrolls sideways, and the width of the narrowest name's cell. */
const MEASURE = `(() => {
  const list = document.querySelector(".tasks");
  const widths = [...list.querySelectorAll("td.name")].map((cell) => cell.clientWidth);
  return { scrolls: list.scrollWidth - list.clientWidth, narrowest: Math.min(...widths) };
})()`;

test("jobs are listed by their names, also in a queue with a long name", async () => {
  await using browser = await startBrowser();
  await using served = await serveDashboard();
  const { app } = served;
  const [queue, worker] = [
    new Queue(LONG_QUEUE, { app }),
    new Worker(LONG_QUEUE, failAlways, { app }),
  ];
  for (const name of NAMES) await (await queue.add(name, {})).waitUntilFinished().catch(() => {});
  await Promise.all([queue.close(), worker.close()]);
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  await page.evaluate(axe.source);
  for (const width of [1_280, 820, 390, 320]) {
    await page.setViewportSize({ width, height: 800 });
    await goTo(page, "tasks");
    await expect
      .poll(async () => (await page.locator(".tasks td.name").allTextContents()).sort())
      .toEqual(["<img src=x>", "password-reset", `${"w".repeat(99)}…`]);
    const { scrolls, narrowest } = await page.evaluate<Record<string, number>>(MEASURE);
    expect(scrolls, `${width}`).toBe(0);
    expect(narrowest, `${width}`).toBeGreaterThan(100);
    expect(await page.evaluate(JUDGE), `${width}`).toEqual({ violations: [], tooWide: 0 });
    await goTo(page, "errors");
    await page.locator(".errors").getByText("(password-reset)").waitFor();
    expect(await page.evaluate(JUDGE), `${width}`).toEqual({ violations: [], tooWide: 0 });
  }
  for (const { id, input } of (await app.tasks.list()).items) {
    await goTo(page, `task/${id}`);
    await page.getByRole("heading", { name: Object(input).name.slice(0, 50) }).waitFor();
    expect(await page.evaluate(JUDGE), id).toEqual({ violations: [], tooWide: 0 });
  }
  expect(watched.faults).toEqual([]);
});
