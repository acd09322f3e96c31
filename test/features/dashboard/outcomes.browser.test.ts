/** Pages report what has happened and what is so now, in a real browser. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createClient } from "../../../src/client/index.ts";
import type { Redact } from "../../../src/dashboard/index.ts";
import { defineSchedule, defineTask } from "../../../src/index.ts";
import { readSchedule } from "../../../src/schedule/change-schedule.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { defineDeaf, defineSync } from "./outcomes.ts";
import { choose, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

/** The page is read with the real clock, so whatever happens is eight minutes old at once. */
const EARLIER = createWrongClock(systemClock, -480_000);
const ANNA = { user: { id: "anna" } };

test("Enqueue and Run now say when they have created nothing, and why a key has failed", async () => {
  await using served = await serveDashboard([defineSync()]);
  const { app } = served;
  await app.tasks.enqueue("sync", ANNA, { id: "first" });
  await app.schedules.create("nightly", { task: "sync", input: ANNA, every: "1d" });
  await using watched = await openPage(browser, `${served.url}#/schedule/nightly`);
  const { page } = watched;
  const joined = page.getByText("No task was created: first already has this key.");
  await page.getByRole("button", { name: "Run now" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Run now" }).click();
  await joined.waitFor();
  await goTo(page, "kind/sync");
  await page.reload();
  await page.getByText("Enqueue a task").click();
  const enqueue = async (input: unknown) => {
    await page.getByLabel("Input (JSON").fill(JSON.stringify(input));
    await page.getByRole("button", { name: "Enqueue", exact: true }).click();
  };
  await enqueue({});
  await page.getByText(/^The function unique threw.*reading 'id'/).waitFor();
  await enqueue(ANNA);
  await joined.waitFor();
  expect(watched.faults).toEqual([expect.stringContaining("400")]);
});

test("a list tells cancelled tasks from those that were asked, and those that did not stop", async () => {
  const deaf = defineDeaf();
  await using served = await serveDashboard([deaf.task]);
  using _handlers = deaf;
  await served.app.createWorker({ concurrency: 3 }).start();
  // With a long grace, it is still running however slow the browser is.
  await (await deaf.start("asked")).cancel({ grace: "1h" });
  await (await deaf.start("forced")).cancel({ grace: 0 });
  await deaf.task.delay("later", { id: "later", in: "1h" });
  await using watched = await openPage(browser, `${served.url}#/tasks?name=deaf`);
  const { page } = watched;
  await page.getByRole("row", { name: /running asked to stop .*asked/ }).waitFor();
  await page.getByRole("row", { name: /cancelled did not stop .*forced/ }).waitFor();
  await choose(page, "Cancel all that match", "More for tasks");
  await page.getByRole("button", { name: "Cancel tasks" }).click();
  await page.getByText("1 cancelled, 1 asked to stop.").waitFor();
  await goTo(page, "task/forced");
  await page.getByText("Its handler had not stopped by then").waitFor();
  expect(watched.faults).toEqual([]);
});

test("the card of an outage stays in force when a second queue joins it", async () => {
  await using served = await serveDashboard([defineSync()], {}, { clock: EARLIER });
  const { app } = served;
  await app.createWorker({ queues: ["default"] }).start();
  await app.tasks.enqueue("mail", 1, { queue: "mail" });
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const cards = page.locator(".concerns > li", { hasText: "waiting for a worker" });
  await cards.getByText("a worker that serves queue mail").waitFor();
  await app.tasks.enqueue("bill", 1, { queue: "bills" });
  await cards.getByText("2 tasks are waiting for a worker").waitFor();
  expect([await cards.count(), await page.getByText("Outdated").count()]).toEqual([1, 0]);
  expect(watched.faults).toEqual([]);
});

test("a limit says which key it holds up, and rows lose the figures of what is gone", async () => {
  const limit = { across: "api", key: (user: string) => user, starts: "1/1h" } as const;
  const call = defineTask<string>({ name: "call", limit, run: () => {} });
  await using served = await serveDashboard([call]);
  const { app } = served;
  await app.createWorker({ queues: ["default"] }).start();
  await (await call.delay("anna")).result();
  await call.delay("anna");
  await app.limits.set("api", { key: "ben", starts: "7/1m" });
  await using watched = await openPage(browser, `${served.url}#/limits`);
  const { page } = watched;
  const row = (name: RegExp) => page.getByRole("row", { name }).waitFor();
  await row(/^api .* tasks wait$/);
  await goTo(page, "limit/api");
  await row(/^anna 1 in 1h 1 1 full /);
  await row(/^ben 7 in 1m \(override\) 0 0 not in use /);
  await page.getByRole("button", { name: "Set api for ben" }).click();
  await page.getByLabel("Task starts").fill("");
  await page.getByRole("dialog").getByRole("button", { name: "Set" }).click();
  await row(/^ben 1 in 1h 0 0 not in use /);
  await app.limits.pause("api");
  await row(/^ben 1 in 1h 0 0 paused /);

  const worker = app.createWorker({ queues: ["spare"], concurrency: 7 });
  await worker.start();
  await goTo(page, "queues");
  await row(/^spare .* 7 1 active$/);
  await worker.stop();
  await row(/^spare .* 0 0 not in use$/);
  expect(watched.faults).toEqual([]);
});

test("a long log says where it begins, and Enter finds a text in tags and inputs", async () => {
  const talk = defineTask({
    name: "talk",
    run: (_: unknown, ctx) => {
      for (let line = 1; line <= 520; line += 1) ctx.log(`line ${line}.`);
    },
  });
  await using served = await serveDashboard([talk]);
  await served.app.createWorker().start();
  await (await talk.delay({ order: "A-19" }, { id: "by-input" })).result();
  await talk.delay(null, { id: "by-tag", tags: ["A-19"], in: "1h" });
  await using watched = await openPage(browser, `${served.url}#/task/by-input`);
  const { page } = watched;
  await page.getByText("These are the last 500 of 520 lines.").waitFor();
  expect(await page.getByText("line 1.").count()).toBe(0);
  await page.getByRole("button", { name: "Show all" }).click();
  await page.getByText("line 1.").waitFor();
  const field = page.getByRole("combobox", { name: /Find tasks/ });
  await field.fill("A-19");
  await page.getByRole("option", { name: "A-19 tag" }).waitFor();
  await field.press("Enter");
  await page.getByText("All 2 tasks were searched.").waitFor();
  const ids = await page.getByRole("rowheader").allTextContents();
  expect(ids.sort()).toEqual(["by-input", "by-tag"]);
  expect(watched.faults).toEqual([]);
});

test("a page whose redact throws says so, and recovers with it", async () => {
  let isBroken = true;
  const redact: Redact = (task) => {
    if (isBroken) throw new TypeError(`cannot mask ${task.input}`);
    return task;
  };
  await using served = await serveDashboard([], { redact });
  await served.app.tasks.enqueue("pay", "card-4111", { id: "a" });
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  for (const hash of ["tasks", "task/a"]) {
    await goTo(page, hash);
    await page.getByRole("alert").getByText("redact function failed with TypeError").waitFor();
    expect(await page.content()).not.toContain("card-4111");
  }
  await page.getByText("Live", { exact: true }).waitFor();
  isBroken = false;
  await page.getByText("card-4111").waitFor();
  expect(watched.faults).toEqual([]);
});

test("a schedule is edited on its page, and shows its jitter and its pause", async () => {
  await using served = await serveDashboard();
  const { schedules } = served.app;
  const retry = { attempts: 4 };
  const end = new Date("2100-01-01T00:00Z");
  await schedules.create("nightly", { task: "scrub", input: 1, cron: "0 3 1 1 *", retry, end });
  const phone = { width: 390, colorScheme: "light" } as const;
  await using watched = await openPage(browser, `${served.url}#/schedule/nightly`, phone);
  const { page } = watched;
  const save = () => page.getByRole("button", { name: "Save" }).click();
  await page.getByText("0 3 1 1 * (UTC)").waitFor();
  await page.getByText("Edit", { exact: true }).click();
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await page.getByLabel("Cron expression", { exact: true }).fill("0 25 1 1 *");
  await page.getByLabel("Time zone").fill("Europe/Berlin");
  await page.getByLabel("Not after").fill("");
  await page.getByLabel("Jitter").fill("10m");
  await page.getByLabel("Input (JSON)").fill("2");
  await save();
  await page.getByRole("alert").getByText('the hour "25"').waitFor();
  await page.getByLabel("Cron expression", { exact: true }).fill("0 4 1 1 *");
  await save();
  await page.getByText("0 4 1 1 * (Europe/Berlin)").waitFor();
  await page.getByText("Jitter delays each run by up to 10m.").waitFor();
  expect(await schedules.get("nightly")).toMatchObject({ input: 2, jitter: 600_000, retry });
  expect((await schedules.get("nightly"))?.end).toBeUndefined();
  const nextRuns = page.getByRole("region", { name: "Next runs" });
  expect(await nextRuns.locator("li").first().textContent()).toMatch(/4:00:00\sAM GMT\+1/);

  // Somebody else is faster.
  await page.getByRole("combobox", { name: "Runs", exact: true }).selectOption("every");
  await page.getByLabel("Interval", { exact: true }).fill("2h");
  await schedules.edit("nightly", { queue: "slow" });
  await page.getByRole("link", { name: "slow" }).waitFor();
  await save();
  await page.getByRole("alert").getByText("has changed meanwhile").waitFor();
  await save();
  await page.getByText("every 2h").waitFor();
  expect(await schedules.get("nightly")).toMatchObject({ cron: undefined, queue: "slow" });

  await page.getByRole("combobox", { name: "Runs", exact: true }).selectOption("at");
  const at = new Date(systemClock.now() + 86_400_000);
  await page.getByLabel("Time, as in").fill(at.toISOString());
  await save();
  await expect.poll(() => schedules.get("nightly")).toMatchObject({ at, every: undefined });
  await schedules.pause("nightly");
  await page.getByText("None while it is paused.").waitFor();
  expect(await nextRuns.locator("li").count()).toBe(0);
  await goTo(page, "schedules");
  await page.getByText("up to 10m later").waitFor();
  expect(watched.faults).toEqual(["400", "409"].map((status) => expect.stringContaining(status)));
});

test("a schedule that has ended says why", async () => {
  const clock = createWrongClock(systemClock, -3_600_000);
  await using served = await serveDashboard(
    [defineTask({ name: "scrub", run() {} })],
    {},
    { clock },
  );
  const { schedules } = served.app;
  const soon = new Date(clock.now() + 1_800_000);
  await schedules.create("once", { task: "scrub", at: soon });
  await schedules.create("often", { task: "scrub", every: "10m", end: soon });
  clock.skewMs = 0;
  await served.app.createWorker().start();
  await using watched = await openPage(browser, `${served.url}#/schedule/once`);
  await watched.page.getByText("None: its only run was due").waitFor();
  await goTo(watched.page, "schedule/often");
  await watched.page.getByText("None: no more run is due before its end").waitFor();
});

test("a schedule's form keeps the draft across kinds of timing, and all that it does not show", async () => {
  await using served = await serveDashboard();
  const { schedules, store } = served.app;
  const stored = async () => (await readSchedule(store, "nightly"))?.record.definition;
  const { dst, end } = await schedules.create("nightly", {
    ...{ task: "scrub", input: 1, cron: "0 3 1 1 *", end: "2200-01-01T00:00Z", tags: ["a"] },
    ...{ retry: { attempts: 4 }, timeout: "3m", retention: "2d", warnAfter: "9m" },
    dst: { repeated: "both" },
  });
  const before = await stored();
  await using watched = await openPage(browser, `${served.url}#/schedule/nightly`);
  const { page } = watched;
  const save = () => page.getByRole("button", { name: "Save" }).click();
  await page.getByText("Edit", { exact: true }).click();
  await page.getByLabel("Time zone").fill("Asia/Tokyo");
  await save();
  await page.getByText("0 3 1 1 * (Asia/Tokyo)").waitFor();
  expect((await schedules.get("nightly"))?.dst).toEqual(dst);

  await page.getByLabel("Input (JSON)").fill("2");
  await page.getByLabel("Cron expression", { exact: true }).fill("0 4 1 1 *");
  await page.getByRole("combobox", { name: "Runs", exact: true }).selectOption("every");
  await page.getByLabel("Interval", { exact: true }).fill("2h");
  await save();
  await page.getByText("every 2h").waitFor();
  expect(await schedules.get("nightly")).toMatchObject({ cron: undefined, end });
  expect(await stored()).toEqual({ ...before, input: 2, rhythm: expect.anything() });
});

test("a view of the past stays when its history is lost", async () => {
  const storage = createMemoryStorage();
  await using served = await serveDashboard([], {}, { store: storage.open() });
  const { app } = served;
  await app.tasks.enqueue("pay", "card-4111", { id: "a" });
  const at = await currentRevision(app.store);
  await using watched = await openPage(browser, `${served.url}#/task/a?at=${at}`);
  const { page } = watched;
  await page.getByText("card-4111").waitFor();
  await app.tasks.remove("a");
  storage.compact(await currentRevision(app.store));
  // A request replaces the cached answer, and a restart stands for the routine end of a stream.
  const client = createClient({ url: served.url });
  await expect(client.get("task", { id: "a", at })).rejects.toMatchObject({ status: 410 });
  const start = await served.stop();
  await page.getByText("No response").waitFor();
  await start();
  await page.getByText("No response").waitFor({ state: "detached" });
  await systemClock.sleep(500);
  expect(await page.getByText("card-4111").count()).toBe(1);
  await page.reload();
  await page.getByRole("alert").waitFor();
  expect(await page.getByText("card-4111").count()).toBe(0);
});

test("a schedule says where its code is, and its form keeps to the user's rights", async () => {
  const sync = defineSync();
  const weekly = defineSchedule({ name: "weekly", task: sync, input: ANNA, every: "7d" });
  let rights: ("read" | "schedules")[] = ["read", "schedules"];
  const appOptions = { name: "fleet", schedules: [weekly] };
  await using served = await serveDashboard([sync], { authorize: () => rights }, appOptions);
  await served.app.schedules.create("daily", { task: "mail", input: "secret", every: "1d" });
  await using watched = await openPage(browser, `${served.url}#/schedule/weekly`);
  const { page } = watched;
  const edit = page.getByText("Edit", { exact: true });
  await page.getByText("defineSchedule named weekly in the code of the app fleet").waitFor();
  expect(await edit.count()).toBe(0);
  await goTo(page, "schedule/daily");
  await edit.click();
  await page.getByLabel("Interval", { exact: true }).fill("2d");
  expect(await page.getByLabel("Input (JSON)").count()).toBe(0);
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("every 2d").waitFor();
  expect((await served.app.schedules.get("daily"))?.input).toBe("secret");
  rights = ["read"];
  await page.reload();
  await page.getByText("every 2d").waitFor();
  expect(await edit.count()).toBe(0);
  expect(watched.faults).toEqual([]);
});
