/** The page, used as people use it, in a real browser. */

import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { systemRandom } from "../../../src/base/values/random.ts";
import { changeSchedule } from "../../../src/schedule/change-schedule.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { type Call, defineHeldTask } from "../../support/tasks.ts";
import {
  choose,
  failAll,
  goTo,
  JUDGE,
  type Look,
  openPage,
  type Served,
  serveDashboard,
  startBrowser,
} from "./support.ts";

const broken = defineTask({
  name: "broken",
  run: (n: number) => {
    throw new Error(`Disk ${n} <script>document.title = "hacked"</script> has bad sectors`);
  },
});

const report = defineTask<{ readonly of: string }>({
  name: "report",
  queue: "reports",
  limit: { key: ({ of }) => of, running: 1 },
  run: () => {},
});

/** A small system in which something of everything goes on. */
async function busySystem(): Promise<{ served: Served; calls: readonly Call<object>[] }> {
  const { task, calls } = defineHeldTask<object>("disk.format");
  const served = await serveDashboard([task, broken, report], { label: "production" });
  const { app } = served;
  await failAll(app, await broken.delayMany([1, 2]));
  await app.createWorker({ concurrency: 2, drain: 0 }).start();
  await task.delayMany([{ device: "/dev/sda" }, { device: "/dev/sdb" }], (_, n) => ({
    id: `node-7/sd${n}`,
  }));
  await expect.poll(() => calls.length).toBe(2);
  calls[0]?.ctx.progress(40, { step: "erase" });
  calls[0]?.ctx.log('erased 40 %\n<img src=x onerror="alert(1)">');
  await task.delay({ device: "<b>bold</b>" }, { id: "waits" });
  await task.delay({}, { id: "later", in: "1h" });
  await app.tasks.enqueue("other", 9_007_199, { queue: "nobody", id: "alone" });
  await app.queues.pause("paused", { by: "anna", reason: "the disk is full" });
  await report.delayMany([{ of: "acme" }, { of: "acme" }], (_, n) => ({ id: `acme/${n}` }));
  await app.tasks.take("acme/0");
  await app.limits.pause("report", { key: "globex", for: "1h", reason: "too many requests" });
  await app.schedules.create("nightly", { task: "disk.format", cron: "0 3 * * *" });
  return { served, calls };
}

const PAGES = [
  ...["overview", "tasks", "tasks?tab=running", "tasks?tab=failed", "task/node-7%2Fsd0", "errors"],
  ...[
    "queues",
    "queue/default",
    "limits",
    "limit/report",
    "schedules",
    "schedule/nightly",
    "workers",
    "worker/gone",
    "nodes",
    "kinds",
    "health",
  ],
];

const LOOKS: readonly Look[] = [
  { width: 1_280, colorScheme: "light" },
  { width: 360, colorScheme: "dark" },
];

const stories = {
  "a waiting task says why, and runs as soon as there is room": async (browser: Browser) => {
    const { served, calls } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    await page.getByRole("link", { name: "Tasks", exact: true }).click();
    await page.getByRole("link", { name: /^Waiting \d+$/ }).click();
    await page.getByRole("link", { name: "waits" }).click();
    await page.getByText(/All slots are busy/).waitFor();
    calls[1]?.end.resolve({ sectors: 7 });
    await page.getByText("running").first().waitFor();
    calls[2]?.ctx.progress(55);
    await page.getByRole("complementary").getByText("55 %").waitFor();
    calls[2]?.end.resolve("done");
    await page.getByText("succeeded").first().waitFor();
    expect(watched.faults).toEqual([]);
  },
  "queues show their scheduled and failed tasks": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await served.app.tasks.enqueueMany("later", [{ input: 1 }, { input: 2 }], {
      queue: "later",
      in: "1h",
    });
    await using watched = await openPage(browser, `${served.url}#/queues`);
    const { page } = watched;
    await page.getByRole("columnheader", { name: "Scheduled" }).waitFor();
    const cells = page.getByRole("row", { name: /^later/ }).getByRole("cell");
    expect((await cells.allTextContents()).slice(3, 5)).toEqual(["2", "0"]);
    await page.getByRole("link", { name: "later" }).click();
    await page.locator(".tile", { hasText: "Scheduled" }).getByText("2").waitFor();
    expect(watched.faults).toEqual([]);
  },
  "a schedule that has stopped shows no next run": async (browser: Browser) => {
    await using served = await serveDashboard([broken]);
    const { app } = served;
    await app.schedules.create("old", { task: broken, input: 1, cron: "0 3 1 1 *" });
    const declared = { app: "shop", hash: "a", version: 0, superseded: [], ran: 1, droppedAt: 1 };
    await changeSchedule(app.checkedStore, { random: systemRandom }, "old", (stored) =>
      stored ? { ...stored.record, declared } : undefined,
    );
    await app.createWorker().start();
    await using watched = await openPage(browser, `${served.url}#/schedules`);
    const { page } = watched;
    await page.getByRole("row", { name: /^old/ }).getByText("stopped").waitFor();
    await page.getByRole("link", { name: "old", exact: true }).click();
    await page.getByText("Stopped, because no running worker declares it.").waitFor();
    expect(await page.getByRole("region", { name: "Next runs" }).locator("li").count()).toBe(0);
    expect(watched.faults).toEqual([]);
  },
  "a queue is paused with a reason, and goes on": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/queue/default`);
    const { page } = watched;
    await page.getByRole("button", { name: "Pause" }).click();
    await page.getByLabel("Reason (shown to others)").fill("the relay is away");
    await page.getByRole("dialog").getByRole("button", { name: "Pause" }).click();
    await page.getByText(/the relay is away/).waitFor();
    await expect
      .poll(async () => (await served.app.queues.get("default")).paused?.reason)
      .toBe("the relay is away");
    await page.getByRole("button", { name: "Resume" }).click();
    await expect.poll(async () => (await served.app.queues.get("default")).paused).toBeUndefined();
  },
  "a task type is paused on its page, and resumed from its task": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/kind/disk.format`);
    const { page } = watched;
    const note = page.getByText(/: a wrong layout\. Its tasks wait/);
    await page.getByRole("button", { name: "Pause" }).click();
    await page.getByLabel("Reason (shown to others)").fill("a wrong layout");
    await page.getByRole("dialog").getByRole("button", { name: "Pause" }).click();
    await note.waitFor();
    await served.app.types.resume("disk.format");
    await note.waitFor({ state: "detached" });

    await served.app.types.pause("disk.format");
    await page.goto(`${served.url}#/task/waits`);
    await page.getByText(/Task type disk.format was paused/).waitFor();
    await page.getByRole("button", { name: "Resume" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Resume" }).click();
    await expect
      .poll(async () => (await served.app.types.list()).some(({ paused }) => paused))
      .toBe(false);
    expect(watched.faults).toEqual([]);
  },
  "a limit tells who takes it up, is changed for one key, and paused for a while": async (
    browser: Browser,
  ) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/limits`);
    const { page } = watched;
    await page.getByText("1 key paused").waitFor();
    await page.getByRole("link", { name: "report" }).click();
    await page.getByRole("link", { name: "acme/0" }).waitFor();
    await page.getByRole("button", { name: "Set report for acme" }).click();
    await page.getByLabel("Tasks running at once").fill("nothing");
    await page.getByRole("dialog").getByRole("button", { name: "Set" }).click();
    await page
      .getByRole("alert")
      .getByText(/^Must be a whole number/)
      .waitFor();
    await page.getByLabel("Tasks running at once").fill("5");
    // As an answer 429 does while somebody types.
    await served.app.limits.pause("report", { key: "globex", for: "2h" });
    await page.getByRole("dialog").getByRole("button", { name: "Set" }).click();
    await page.getByText("5 at once (override)").waitFor();
    await page.getByRole("button", { name: "Pause report", exact: true }).click();
    await page.getByLabel(/For how long/).fill("10m");
    await page.getByLabel("Reason (shown to others)").fill("<b>429</b>");
    await page.getByRole("dialog").getByRole("button", { name: "Pause" }).click();
    await page.getByText(/Paused .* ago: <b>429<\/b>\. No task with this limit starts/).waitFor();
    const { paused, keys } = await served.app.limits.get("report");
    expect(keys).toEqual({ acme: { count: 5 } });
    expect(paused.find(({ key }) => key === undefined)?.until).toBeInstanceOf(Date);
    await page.getByRole("button", { name: "Resume report", exact: true }).click();
    const pauses = async () => (await served.app.limits.get("report")).paused;
    await expect.poll(pauses).toMatchObject([{ key: "globex" }]);
    await page.getByRole("button", { name: "Resume report for globex" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Resume" }).click();
    await expect.poll(pauses).toEqual([]);
    expect(watched.faults).toEqual([]);
  },
  "failures are retried as a group, after it was said how many": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    await page.getByText(/\b2 .*tasks failed, the first/).click();
    await page.getByRole("heading", { name: "Errors" }).waitFor();
    await page.getByText(/Disk … .* has bad sectors/).waitFor();
    await page.getByRole("button", { name: "Retry all" }).click();
    await page.getByText("Retry 2 failed tasks?").waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Retry all" }).click();
    await page.getByText("2 retried.").waitFor();
    expect(await page.title()).toBe("errors · production · etask");
  },
  "a server that went away is missed, and what happened meanwhile is there": async (
    browser: Browser,
  ) => {
    const { served, calls } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/task/node-7%2Fsd0`);
    const { page } = watched;
    await page.getByText("40 %", { exact: true }).waitFor();
    const start = await served.stop();
    await page.getByText(/No response from the dashboard's server since/).waitFor();
    await page.getByText("40 %", { exact: true }).waitFor();
    calls[0]?.end.resolve("erased");
    await start();
    await page.getByText("succeeded").first().waitFor();
    await expect
      .poll(() => page.getByText(/No response from the dashboard's server since/).count())
      .toBe(0);
  },
  "a task is found by its id, its log is followed, and its past is known": async (
    browser: Browser,
  ) => {
    const { served, calls } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    await page.getByRole("heading", { name: "Overview" }).waitFor();
    await page.keyboard.press("/");
    await page.keyboard.type("waits\n");
    await page.getByText(/All slots are busy/).waitFor();
    await page.keyboard.press("/");
    await page.keyboard.type("node-7/sd0\n");
    const log = page.getByRole("log");
    await log.getByText("erased 40 %").waitFor();
    for (let n = 0; n < 100; n += 1) calls[0]?.ctx.log(`sector ${n} is well`);
    await log.getByText("sector 99 is well").waitFor();
    const BELOW = "document.querySelector('.log')";
    const isAtEnd = () =>
      page.evaluate(`${BELOW}.scrollHeight - ${BELOW}.scrollTop - ${BELOW}.clientHeight < 2`);
    await expect.poll(isAtEnd).toBe(true);
    await page.getByText("History").click();
    await page.getByText(/state pending, queue default/).waitFor();
    await page.getByText(/state running, attempt 1/).waitFor();
  },
  "a queue is given settings, and what is wrong with them is said": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/queue/default`);
    const { page } = watched;
    await page.getByText("Settings", { exact: true }).click();
    const most = page.getByLabel("Concurrency per worker");
    await most.fill("0");
    await page.getByRole("button", { name: "Save" }).click();
    await page
      .getByRole("alert")
      .getByText(/^Must be a whole number/)
      .waitFor();
    await most.fill("7");
    await page.getByLabel("Timeout per attempt", { exact: true }).fill("5 min");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("default updated.").waitFor();
    expect((await served.app.queues.get("default")).settings).toEqual({
      concurrency: 7,
      timeout: { softMs: 300_000, hardMs: 310_000 },
    });
  },
  "a question about one page does not follow to another": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed`);
    const { page } = watched;
    await choose(page, "Remove all that match", "More for tasks");
    await page.getByText("Remove 2 tasks?").waitFor();
    await page.evaluate('location.hash = "#/queues"');
    await page.getByRole("heading", { name: "Queues" }).waitFor();
    expect(await page.getByRole("dialog").count()).toBe(0);
  },
  "a token from a new address is taken, also in a tab that is open": async (browser: Browser) => {
    let word = "first";
    await using served = await serveDashboard([], {
      authorize: ({ url, headers }) => {
        if (!url.includes("/api/") || headers.get("authorization") === `Bearer ${word}`)
          return "all";
        return Response.json({ code: "UNAUTHORIZED", message: "No." }, { status: 401 });
      },
    });
    await using watched = await openPage(browser, `${served.url}#token=first`);
    const { page } = watched;
    await page.getByText("No queues yet.").waitFor();
    word = "second";
    const start = await served.stop();
    await start();
    await page.getByLabel("Token").waitFor();
    await page.evaluate('location.hash = "#token=second"');
    await page.getByText("No queues yet.").waitFor();
    expect(page.url()).not.toContain("second");
  },
  "links lead on in the past, and from there nothing can be changed": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    const { revision } = await served.app.tasks.list({ limit: 1 });
    await served.app.tasks.cancel("waits");
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=all&at=${revision}`);
    const { page } = watched;
    await page.getByText(`the state as of revision ${revision}`).waitFor();
    await page.getByRole("link", { name: "waits" }).click();
    await page.getByRole("heading", { name: "disk.format" }).waitFor();
    const state = page.getByRole("complementary").locator(".subject .state");
    await state.getByText("waiting").waitFor();
    expect(await page.getByRole("button", { name: "Cancel" }).count()).toBe(0);
    await page.getByRole("button", { name: "Back to now" }).click();
    await state.getByText("cancelled").waitFor();
  },
  "five tabs are open at once": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, `${served.url}#/overview`);
    const { page } = watched;
    const tabs = [page];
    for (let n = 0; n < 4; n += 1) {
      const tab = await page.context().newPage();
      tabs.push(tab);
      await tab.goto(`${served.url}#/overview`);
      await tab.getByText("Needs attention").waitFor();
    }
  },
  "a worker says why it leaves a place free": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    await served.app.createWorker({ queues: ["paused"] }).start();
    await served.app.tasks.enqueue("broken", 3, { queue: "paused" });
    await using watched = await openPage(browser, `${served.url}#/workers`);
    await watched.page.getByText(/starts no tasks from queue paused, which is paused/).waitFor();
  },
  "the last minutes can be looked at again": async (browser: Browser) => {
    const { served } = await busySystem();
    await using _served = served;
    const { revision } = await served.app.tasks.list({ limit: 1 });
    await served.app.tasks.remove("waits");
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=all&at=${revision}`);
    await watched.page.getByRole("link", { name: "waits" }).waitFor();
    await watched.page.getByRole("button", { name: "Back to now" }).click();
    await expect.poll(() => watched.page.getByRole("link", { name: "waits" }).count()).toBe(0);
  },
};

describe("dashboard in a browser", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test.each(Object.entries(stories))("%s", (_name, story) => story(browser));

  test.each(LOOKS)("each page is whole and for everybody: %j", async (look) => {
    const { served } = await busySystem();
    await using _served = served;
    await using watched = await openPage(browser, served.url, look);
    const { page, faults } = watched;
    await page.evaluate(axe.source);
    for (const hash of PAGES) {
      await goTo(page, hash);
      const found = await page.evaluate(JUDGE);
      expect([hash, found]).toEqual([hash, { violations: [], tooWide: 0 }]);
    }
    expect(faults).toEqual([]);
  });
});
