/** What an operator sees at a glance, in a real browser. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Right } from "../../../src/client/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { writeNodes } from "./many-nodes.ts";
import { failAll, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

const PHONE = { width: 360, colorScheme: "dark" } as const;

test("glance: a stopped rollout says so, and each item has one state and its input", async () => {
  const renew = defineTask({
    name: "node.renew",
    limit: { across: "renewals", unfinished: 2 },
    run: async ({ node }: { node: string }, ctx) => {
      await ctx.waitFor(defineSignal("checked"));
      throw new Error(`${node} is not up`);
    },
  });
  const rollout = defineTask({
    name: "fleet.rollout",
    run: async (nodes: { node: string }[], ctx) => void (await ctx.map(renew, nodes)),
  });
  let rights: Right[] = ["read", "payloads"];
  await using served = await serveDashboard([renew, rollout], { authorize: () => rights });
  const { app } = served;
  await app.createWorker({ concurrency: 5, drain: 0, awake: 0 }).start();
  const nodes = ["a1", "b1", "<b>a2</b>", "c1"].map((node) => ({ node }));
  await rollout.delay(nodes, { id: "r" });
  await using watched = await openPage(browser, `${served.url}#/task/r`);
  const { page } = watched;
  await page.getByText("2 in progress").waitFor();
  await app.tasks.signal("r/node.renew.00000", "checked", null);
  await page.locator(".subject").getByText("stopping").waitFor();
  await page.getByRole("progressbar").waitFor({ state: "detached" });
  const counts = page.locator(".counts li");
  expect(await counts.allInnerTexts()).toEqual(["1 failed", "2 cancelled", "1 in progress"]);
  expect(await page.locator(".plain li").allTextContents()).toEqual([
    'node.renew.00000 {"node":"a1"} failed',
    'node.renew.00002 {"node":"<b>a2</b>"} cancelled',
    'node.renew.00003 {"node":"c1"} cancelled',
    'node.renew.00001 {"node":"b1"} in progress',
  ]);
  rights = ["read"];
  await page.reload();
  await page.getByText("node.renew.00003").waitFor();
  expect(await page.locator("main").innerText()).not.toContain('c1"');
  expect(watched.faults).toEqual([]);
});

test("glance: a remedy is a button that asks first, and a phone has the totals first", async () => {
  const send = defineTask({
    name: "mail.send",
    run: () => Promise.reject(Object.assign(new Error("the mailbox is full"), { code: "FULL" })),
  });
  const bill = defineTask({ name: "bill", run: () => Promise.reject(new RangeError("no total")) });
  let rights: Right[] = ["read", "payloads"];
  await using served = await serveDashboard([send, bill], { authorize: () => rights });
  const { app } = served;
  await failAll(app, [await send.delay(), await send.delay(), await bill.delay()]);
  await writeNodes(app, 2);
  await app.agents.drain("node-1");
  await using watched = await openPage(browser, served.url, PHONE);
  const { page } = watched;
  const card = page.locator(".concerns li", { hasText: "mail.send tasks failed" });
  const command = card.getByText(/^etask tasks retry --name mail\.send/);
  await command.waitFor();
  expect(await page.getByRole("button", { name: /^(Retry|Resume)/ }).count()).toBe(0);
  expect((await card.innerText()).match(/FULL/g)).toHaveLength(1);
  const topOf = async (selector: string) => (await page.locator(selector).boundingBox())?.y ?? NaN;
  expect(await topOf(".tiles")).toBeLessThan(await topOf(".concerns"));

  rights = ["read", "payloads", "retry", "pause"];
  await page.reload();
  await card.getByRole("button", { name: "Retry all" }).waitFor();
  expect(await command.isVisible()).toBe(false);
  await card.getByText("Command", { exact: true }).click();
  await command.waitFor();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  const dialog = page.getByRole("dialog");
  const failed = async () => (await app.queues.get("default")).failed;
  for (const [name, title, before, after] of [
    ["Retry all", "Retry 2 tasks?", 3, 1],
    ["Retry", "Retry bill?", 1, 0],
  ] as const) {
    await page.getByRole("button", { name, exact: true }).click();
    await dialog.getByText(title).waitFor();
    expect(await failed()).toBe(before);
    await dialog.getByRole("button", { name }).click();
    await expect.poll(failed).toBe(after);
  }
  await page.getByRole("button", { name: "Resume node-1" }).click();
  await dialog.getByRole("button", { name: "Resume" }).click();
  await expect.poll(async () => (await app.agents.get("node-1")).drain).toBeUndefined();
  expect(watched.faults).toEqual([]);
});
