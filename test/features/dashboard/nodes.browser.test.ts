/** The page of nodes in a real browser. */
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type AgentCall, rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { writeNodes } from "./many-nodes.ts";
import { JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

const rowOf = (page: Page, hasText: RegExp) => page.getByRole("listitem").filter({ hasText });

async function expectAccessible(page: Page): Promise<void> {
  await page.evaluate(axe.source);
  for (const [width, colorScheme] of [
    [360, "dark"],
    [1_280, "light"],
  ] as const) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  }
}

test("nodes: the page appears with the first one, and follows their work and reboots", async () => {
  const work = rpcTask<string>({ name: "work", agent: (node) => node, method: "work" });
  await using served = await serveDashboard([work]);
  const { app } = served;
  await using watched = await openPage(browser, `${served.url}#/workers`);
  const { page } = watched;
  await page.getByText("No worker is running.").waitFor();
  expect(await page.getByRole("link", { name: "Nodes" }).count()).toBe(0);
  const end = Promise.withResolvers<void>();
  const announced = Promise.withResolvers<void>();
  const start = (name: string, method = (_: unknown, _call: AgentCall): unknown => 1) => {
    const labels = { rack: "<b>a</b>", role: name };
    return serveAgent({
      store: app.store,
      leaseTtl: LONG_LEASE_MS,
      name,
      labels,
      methods: { work: method },
      drain: 0,
    });
  };
  await using _busy = await start("busy", (_, call) => {
    call.progress(40);
    return end.promise;
  });
  await using _idle = await start("spare");
  await (await start("dead")).stop();
  const booting = await start("booting", (_, call) => call.endsAgent().then(announced.resolve));
  await app.createWorker({ concurrency: 2, drain: 0 }).start();
  await work.delayMany(["busy", "booting"]);
  await announced.promise;
  await booting.stop();
  await page.getByRole("link", { name: "Nodes", exact: true }).waitFor();
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByRole("link", { name: "Nodes 4 1 rebooting, 1 down" }).click();
  await page.getByRole("heading", { name: "rack <b>a</b>" }).waitFor();
  await page.getByRole("button", { name: "Drain spare" }).click();
  await page.getByLabel("Reason").fill("new disk");
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  for (const text of [
    /busy working .*work .*40 %/,
    /booting rebooting .*For .*, due back by/,
    /dead down .*Offline/,
    /spare drained .*new disk/,
  ]) {
    await rowOf(page, text).waitFor();
  }
  await expectAccessible(page);
  await page.getByRole("button", { name: "Resume spare" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Resume" }).click();
  await rowOf(page, /spare idle/).waitFor();
  await page.getByLabel("Group by").selectOption("role");
  await page.reload();
  await page.getByRole("heading", { name: "role dead" }).waitFor();
  await page.getByRole("link", { name: "booting", exact: true }).click();
  await page.getByText("The node is rebooting.").waitFor();
  expect(await page.getByText("agents forget").count()).toBe(0);
  await page.getByRole("button", { name: "Drain booting" }).click();
  await page.getByText(/^Drained /).waitFor();
  end.resolve();
  expect(watched.faults).toEqual([]);
});

test("nodes: a reader without further rights finds one among 1,000, live", async () => {
  await using served = await serveDashboard([], { authorize: () => ["read"] });
  await writeNodes(served.app, 1_000);
  await using watched = await openPage(browser, `${served.url}#/nodes`);
  const { page } = watched;
  await rowOf(page, /node-999 down/).waitFor();
  expect(await page.locator("main *").count()).toBeLessThan(4_000);
  expect(await page.locator("main button").count()).toBe(0);
  await served.app.agents.drain("node-501");
  await rowOf(page, /node-501 draining/).waitFor();
  await page.getByRole("link", { name: "List all 25 of rack r21" }).click();
  await rowOf(page, /node-525 idle/).waitFor();
  await page.getByRole("link", { name: "Show all" }).click();
  await page.getByLabel("Name or label").fill("node-1");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "112 in all" }).waitFor();
  await expectAccessible(page);
  expect(watched.faults).toEqual([]);
});
