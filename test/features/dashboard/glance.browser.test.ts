/** What an operator sees at a glance, in a real browser. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import type { Right } from "../../../src/client/index.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { choose, failAll, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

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
  const scrub = rpcTask({ name: "node.scrub", method: "scrub", agent: "node-1" });
  let rights: Right[] = ["read", "payloads"];
  await using served = await serveDashboard([send, bill, scrub], { authorize: () => rights });
  const { app } = served;
  await failAll(app, [await send.delay(), await send.delay(), await bill.delay()]);
  const node = { name: "node-1", address: "127.0.0.1:0", methods: { scrub() {} } };
  await using _agent = await serveAgent({ store: app.store, leaseTtl: LONG_LEASE_MS, ...node });
  await app.agents.drain("node-1");
  // A node is worth resuming only if a task waits for it.
  const [{ id }, worker] = [await scrub.delay(), app.createWorker()];
  await worker.start();
  await expect.poll(async () => (await app.tasks.why(id)).reasons[0].code).toBe("agent-drained");
  await worker.stop();
  await using watched = await openPage(browser, served.url, PHONE);
  const { page } = watched;
  const card = page.locator(".concerns li", { hasText: "mail.send tasks failed" });
  const command = card.getByText(/^etask tasks retry --name mail\.send/);
  await command.waitFor();
  expect(await page.getByRole("button", { name: /^(Retry|Resume)/ }).count()).toBe(0);
  const words = (await card.innerText()).replace(await command.innerText(), "");
  expect(words.match(/FULL/g)).toHaveLength(1);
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
  const name = "Retry all";
  for (const [hasText, title, before, after] of [
    ["mail.send tasks failed", "Retry 2 tasks?", 3, 1],
    ["bill task failed", "Retry 1 task?", 1, 0],
  ] as const) {
    await page.locator(".concerns li", { hasText }).getByRole("button", { name }).click();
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

test("glance: a failed format leads with cause and facts, and its retry asks first", async () => {
  const format = rpcTask({ name: "disk.format", method: "format", agent: "n1", atMostOnce: true });
  await using served = await serveDashboard([format]);
  const { app } = served;
  await using _agent = await serveAgent({
    store: app.store,
    leaseTtl: LONG_LEASE_MS,
    name: "n1",
    address: "127.0.0.1:0",
    methods: {
      format: (_input, call) => {
        call.progress(64);
        throw new Error("磁盘已挂载");
      },
    },
  });
  await failAll(app, [await format.delay(undefined, { id: "f" })]);
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const card = page.locator(".concerns li", { hasText: "磁盘已挂载" });
  await card.waitFor();
  expect(await card.getByRole("button", { name: "Retry" }).count()).toBe(0);
  await card.getByRole("link", { name: "Open task" }).click();

  const summary = page.getByRole("region", { name: "Explanation" });
  expect(await summary.locator(".lead").innerText()).toMatch(/^[^\n]*磁盘已挂载$/);
  const facts = await summary.locator(".facts > div").allTextContents();
  expect(facts).toEqual(expect.arrayContaining(["noden1", "last progress64 % "]));
  expect(await summary.innerText()).not.toMatch(/etask |--/);
  expect(await page.locator("button.strong:visible").count()).toBe(0);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await choose(page, "Retry");
  const yes = page.getByRole("dialog").getByRole("button", { name: /^Retry/ });
  expect(await yes.getAttribute("class")).toBe("danger");
  await page.keyboard.press("Enter");
  await yes.waitFor({ state: "detached" });
  expect(await app.tasks.get("f")).toMatchObject({ state: "failed", generation: 1 });
  expect(watched.faults).toEqual([]);
});

test("glance: a dead rack looks graver than a leftover, and the totals stay in view", async () => {
  const names = ["a", "b", "c", "d", "e", "f", "g", "h"];
  const tasks = names.map((name) =>
    defineTask({ name, run: () => Promise.reject(new Error(`${name} is broken`)) }),
  );
  // The page is read with the real clock, so the pause is a month old at once.
  const clock = createWrongClock(systemClock, -30 * 86_400_000);
  await using served = await serveDashboard(tasks, {}, { clock });
  const { app } = served;
  await app.queues.pause("leftover");
  clock.skewMs = 0;
  await failAll(app, await Promise.all(tasks.map((task) => task.delay())));
  const earlier = createWrongClock(systemClock, -300_000);
  for (const name of ["n1", "n2"]) {
    const node = { name, address: "127.0.0.1:0", labels: { rack: "r2" }, methods: { scrub() {} } };
    await (
      await serveAgent({ store: app.store, leaseTtl: LONG_LEASE_MS, clock: earlier, ...node })
    ).stop();
  }
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const cards = page.locator(".concerns li");
  await cards.first().getByText("rack=r2").first().waitFor();
  const lookOf = (text: string) => cards.filter({ hasText: text }).getAttribute("class");
  expect([await lookOf("rack=r2"), await lookOf("leftover")]).toEqual(["critical", "low"]);
  const [totals, last] = [
    await page.locator(".tiles").boundingBox(),
    await cards.last().boundingBox(),
  ];
  expect(totals?.y).toBeLessThan(200);
  expect(last?.y).toBeGreaterThan(800);
  await page.evaluate(axe.source);
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  }
  expect(watched.faults).toEqual([]);
});

test("glance: a workflow whose step waits for a paused limit offers to resume it", async () => {
  const limit = { across: "bank", running: 1 };
  const pay = defineTask({ name: "pay", limit, run: () => "paid" });
  const order = defineTask({ name: "order", run: (_: undefined, ctx) => ctx.run(pay, undefined) });
  await using served = await serveDashboard([pay, order]);
  const { app } = served;
  await app.createWorker().start();
  await (await pay.delay()).settle();
  await app.limits.pause("bank");
  const handle = await order.delay(undefined, { id: "o" });
  await expect
    .poll(async () => (await app.tasks.why("o")).reasons[0])
    .toMatchObject({ code: "steps", limit: { name: "bank", paused: true } });
  await using watched = await openPage(browser, `${served.url}#/task/o`);
  const { page } = watched;
  const summary = page.getByRole("region", { name: "Explanation" });
  await summary.getByRole("button", { name: "Resume" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Resume" }).click();
  expect(await handle.settle()).toMatchObject({ state: "succeeded" });
  expect(watched.faults).toEqual([]);
});

test("glance: an unknown outcome and an error of several answers are each said once", async () => {
  const { task, calls } = defineHeldTask("pay", { atMostOnce: true });
  await using served = await serveDashboard([task]);
  const worker = served.app.createWorker({ drain: 0 });
  await worker.start();
  const handle = await task.delay(undefined, { id: "p" });
  await expect.poll(() => calls.length).toBe(1);
  await worker.stop();
  expect(await handle.settle()).toMatchObject({ error: { code: "OUTCOME_UNKNOWN" } });
  for (const { end } of calls) end.resolve("paid");
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const cards = page.locator(".concerns li", { has: page.locator('a[href="#/task/p"]') });
  await cards.getByRole("button", { name: "Dismiss" }).waitFor();
  expect(await cards.count()).toBe(1);

  // Every answer about a revision that does not exist is refused.
  await page.goto(`${served.url}#/overview?at=999999999`);
  await page.getByRole("alert").first().waitFor();
  await page.getByText("30 days").waitFor();
  await expect.poll(() => page.locator(".loading").count()).toBe(0);
  expect(await page.getByRole("alert").count()).toBe(1);
});
