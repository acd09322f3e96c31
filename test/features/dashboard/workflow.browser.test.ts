/** The steps of a task in a real browser, as a graph and along the time. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { HANG_MS } from "../../support/hang.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import {
  goTo,
  JUDGE,
  type Look,
  openPage,
  type Served,
  serveDashboard,
  startBrowser,
} from "./support.ts";

const approved = defineSignal("approved");
const SCROLL = "document.querySelector('.steps')";

const LOOKS: readonly Look[] = [
  { width: 1_280, colorScheme: "light" },
  { width: 360, colorScheme: "dark" },
];

/** An order with steps of every kind, which goes on when the test says so. */
async function startOrder() {
  const { task: pack, calls } = defineHeldTask("pack");
  const charge = defineTask({
    name: "charge",
    run: () => {
      throw new Error('No <b id="bold">money</b>');
    },
  });
  const thumb = defineTask({ name: "thumb", run: (n: number) => n });
  const ship = defineTask({
    name: "ship",
    run: async (_: unknown, ctx) => {
      await ctx.map(thumb, Array(30).keys());
      await ctx.run(pack, undefined, { as: "box" });
    },
  });
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      for (let n = 0; n < 20; n += 1) await ctx.step(`item ${n}`, () => n);
      await ctx.waitFor(approved);
      const charging = ctx.run(charge).catch(() => {});
      await Promise.all([charging, ctx.run(pack)]);
      await ctx.run(ship);
      await ctx.sleep("until feedback", "1h");
    },
  });
  const served = await serveDashboard([order, charge, pack, ship, thumb]);
  await served.app.createWorker({ drain: 0 }).start();
  const handle = await order.delay(undefined, { id: "o1" });
  return { served, handle, calls };
}

async function followsIt(browser: Browser): Promise<void> {
  const { served, handle, calls } = await startOrder();
  await using _served: Served = served;
  await using watched = await openPage(browser, `${served.url}#/task/o1`);
  const { page, faults } = watched;
  const graph = page.getByRole("region", { name: "Graph" });
  await graph.getByText("approved").waitFor();
  await page.evaluate(`${SCROLL}.scrollTop = 200`);
  await handle.signal(approved);
  await graph.getByText('No <b id="bold">money</b>').waitFor();
  await graph.getByText("2 in parallel").waitFor();
  expect(await page.evaluate(`${SCROLL}.scrollTop`)).toBe(200);
  (await vi.waitUntil(() => calls[0], { timeout: HANG_MS })).end.resolve(undefined);
  await graph.getByText("30 succeeded").waitFor();
  await page.getByRole("link", { name: "Timeline" }).click();
  const row = page.getByRole("row", { name: /box/ });
  await row.getByText("running").waitFor();
  await page.reload();
  await row.getByRole("link", { name: "box" }).click();
  await page.getByRole("heading", { name: "Steps of o1/ship" }).waitFor();
  expect(await row.getAttribute("aria-current")).toBe("true");
  await page.getByRole("button", { name: "More", exact: true }).click({ force: true });
  expect(await page.getByRole("button", { name: "Remove" }).count()).toBe(0);
  calls[1]?.end.resolve(undefined);
  await row.getByText("succeeded").waitFor();
  await page.getByText("a step of").getByRole("link", { name: "o1/ship", exact: true }).click();
  await page.getByText("a step of").getByRole("link", { name: "o1", exact: true }).click();
  await page.getByRole("row", { name: "until feedback" }).getByText("sleeping").waitFor();
  expect(await page.getByRole("progressbar").count()).toBe(0);
  expect(faults).toEqual([]);
}

describe("workflow in a browser", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test("its graph and its timeline follow it, and lead to its steps and back", () =>
    followsIt(browser));

  test("its steps are whole and for everybody", async () => {
    const { served, handle, calls } = await startOrder();
    await using _served: Served = served;
    await handle.signal(approved);
    await expect.poll(() => calls.length).toBe(1);
    calls[0]?.end.resolve(undefined);
    await expect.poll(() => calls.length).toBe(2);
    for (const look of LOOKS) {
      await using watched = await openPage(browser, served.url, look);
      const { page, faults } = watched;
      await page.evaluate(axe.source);
      for (const hash of ["task/o1", "task/o1?steps=timeline", "task/o1%2Fship%2Fbox"]) {
        await goTo(page, hash);
        await page.locator(".steps").waitFor();
        const found = await page.evaluate(JUDGE);
        expect([hash, found]).toEqual([hash, { violations: [], tooWide: 0 }]);
      }
      expect(faults).toEqual([]);
    }
  });
});
