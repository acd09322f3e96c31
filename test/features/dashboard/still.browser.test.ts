/** What people click does not move under their hands, in a real browser. */
import type { Browser, Locator } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { choose, failAll, openPage, serveDashboard, startBrowser } from "./support.ts";

const mail = defineTask({
  name: "mail",
  run: (why: string) => {
    throw new Error(`The mailbox is ${why}`);
  },
});

/** Where things are on the page. */
function positionsOf(...things: readonly Locator[]): Promise<unknown[]> {
  return Promise.all(things.map((thing) => thing.boundingBox()));
}

const stories = {
  "recent tasks keep their rows while they change their states": async (browser: Browser) => {
    await using served = await serveDashboard([]);
    const { tasks } = served.app;
    const waitForNextMs = () => {
      const now = Date.now();
      return expect.poll(() => Date.now()).toBeGreaterThan(now);
    };
    for (const id of ["first", "second", "third"]) {
      await tasks.enqueue("job", null, { id });
      await waitForNextMs();
    }
    await using watched = await openPage(browser, `${served.url}#/tasks`);
    const { page } = watched;
    const rows = page.locator("tbody tr");
    const ids = async () =>
      (await rows.allInnerTexts()).map((text) => /first|second|third|fourth/.exec(text)?.[0]);
    await expect.poll(ids).toEqual(["third", "second", "first"]);
    await (await tasks.take("first"))?.fail(new Error("broken"));
    await rows.last().getByText("failed").waitFor();
    await waitForNextMs();
    await tasks.enqueue("job", null, { id: "fourth" });
    const renew = page.getByRole("button", { name: "1 new" });
    await renew.waitFor();
    expect(await ids()).toEqual(["third", "second", "first"]);
    await renew.click();
    await expect.poll(ids).toEqual(["fourth", "first", "third", "second"]);
    expect(watched.faults).toEqual([]);
  },
  "what has succeeded runs again only when that is meant": async (browser: Browser) => {
    const { task, calls } = defineHeldTask("payment.refund");
    await using served = await serveDashboard([task]);
    await served.app.createWorker({ drain: 0 }).start();
    const { id } = await task.delay();
    await using watched = await openPage(browser, `${served.url}#/task/${id}`);
    const { page } = watched;
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const state = (name: string) => page.locator(".subject").getByText(name).waitFor();
    await state("running");
    const positions = await positionsOf(button("Cancel"), button("More"));
    expect(await button("Retry").count()).toBe(0);
    calls[0]?.end.resolve("paid");
    await state("succeeded");
    await button("Cancel").waitFor({ state: "detached" });
    expect(await positionsOf(button("More"))).toEqual(positions.slice(1));
    await choose(page, "Run again");
    await page.getByText(/It has already succeeded\. The handler's side effects/).waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
    await choose(page, "Run again");
    await page.getByRole("dialog").getByRole("button", { name: "Run again" }).click();
    await expect.poll(() => calls.length).toBe(2);
    calls[1]?.end.reject(new Error("The bank is closed"));
    await expect.poll(() => button("Retry").getAttribute("class")).toBe("strong");
    expect(await positionsOf(button("Cancel"), button("More"))).toEqual(positions);
    expect(watched.faults).toEqual([]);
  },
  '"Resume" keeps its place and its queue, or asks first': async (browser: Browser) => {
    // The page is read with the real clock, so every task has waited for ten minutes at once.
    const clock = createWrongClock(systemClock, -600_000);
    await using served = await serveDashboard([mail], {}, { clock });
    const { app } = served;
    const queues = ["one", "two", "three"];
    const add = (queue: string, count: number) =>
      mail.delayMany(Array<string>(count).fill("full"), () => ({ queue }));
    for (const [index, queue] of queues.entries()) {
      await app.queues.pause(queue);
      await add(queue, 3 - index);
    }
    await app.createWorker({ queues, drain: 0 }).start();
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    const row = (queue: string) => page.locator(".concerns li", { hasText: `queue ${queue},` });
    const resume = (queue: string) => row(queue).getByRole("button", { name: "Resume" });
    const paused = async () => (await app.queues.list()).filter((each) => each.paused);
    await resume("three").waitFor();
    const positions = await positionsOf(resume("two"), resume("three"));
    await add("three", 9);
    await resume("one").click();
    await row("one").getByText("Outdated").waitFor();
    await row("three").getByText("10 mail tasks are waiting").waitFor();
    expect(await positionsOf(resume("two"), resume("three"))).toEqual(positions);
    expect(await resume("one").count()).toBe(0);
    await page.getByRole("button", { name: "Refresh" }).click();
    await row("one").waitFor({ state: "detached" });

    await page.getByRole("link", { name: "two", exact: true }).click();
    const button = (name: string) => page.locator(".heading").getByRole("button", { name });
    await page.getByText(/^Paused/).waitFor();
    const buttons = await positionsOf(button("Pause"), button("Resume"));
    await app.queues.resume("two");
    await expect.poll(() => button("Resume").isDisabled()).toBe(true);
    expect(await positionsOf(button("Pause"), button("Resume"))).toEqual(buttons);

    const { id } = await mail.delay("full", { queue: "three" });
    await page.goto(`${served.url}#/task/${id}`);
    await page.locator(".why").getByRole("button", { name: "Resume" }).click();
    await page.getByText("Resume queue three?").waitFor();
    expect(await paused()).toHaveLength(1);
    await page.getByRole("dialog").getByRole("button", { name: "Resume" }).click();
    await expect.poll(paused).toEqual([]);
  },
  "a schedule runs once more only when that is meant": async (browser: Browser) => {
    await using served = await serveDashboard([mail]);
    const { app } = served;
    await app.schedules.create("bills", { task: "mail", cron: "0 3 1 1 *" });
    await using watched = await openPage(browser, `${served.url}#/schedule/bills`);
    const { page } = watched;
    await page.getByRole("button", { name: "Run now" }).click();
    await page.getByText("This enqueues mail in queue default now").waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Run now" }).click();
    await expect.poll(async () => (await app.tasks.list()).items.length).toBe(1);
  },
  "a list of tasks has the same rows until somebody wants others": async (browser: Browser) => {
    await using served = await serveDashboard([mail]);
    const { app } = served;
    const idAs = (ids: string) => (_: string, n: number) => ({ id: `${ids}${n}` });
    await failAll(app, await mail.delayMany(["full", "full", "full"], idAs("old")));
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=failed`);
    const { page } = watched;
    const [first, second, third] = [0, 1, 2].map((n) => page.getByRole("row", { name: `old${n}` }));
    if (!first || !second || !third) throw new Error("There are three rows.");
    await first.waitFor();
    const positions = await positionsOf(first, second, third);
    await failAll(app, await mail.delayMany(["full", "full"], idAs("new")));
    await page.getByRole("button", { name: "2 new" }).waitFor();
    await app.tasks.remove("old2");
    await third.getByText("removed").waitFor();
    await first.getByRole("checkbox").check();
    await page.getByRole("button", { name: "Retry", exact: true }).click();
    await first.getByText("waiting").waitFor();
    expect(await positionsOf(first, second, third)).toEqual(positions);
    await page.getByRole("button", { name: "2 new" }).click();
    await page.getByRole("row", { name: "new1" }).waitFor();
    expect(await first.count()).toBe(0);
    await page.getByRole("button", { name: "2 new" }).waitFor({ state: "hidden" });
  },
  "groups of errors keep their places, and the question says which one": async (
    browser: Browser,
  ) => {
    await using served = await serveDashboard([mail]);
    const { app } = served;
    await failAll(app, await mail.delayMany(["full"]));
    await failAll(app, await mail.delayMany(["gone"]));
    await using watched = await openPage(browser, `${served.url}#/errors`);
    const { page } = watched;
    const group = (why: string) => page.getByRole("listitem").filter({ hasText: `is ${why}` });
    await group("gone").waitFor();
    const positions = await positionsOf(group("gone"), group("full"));
    await failAll(app, await mail.delayMany(["full", "on fire"]));
    await group("on fire").waitFor();
    expect(await positionsOf(group("gone"), group("full"))).toEqual(positions);
    await group("full").getByRole("button", { name: "Retry all" }).click();
    await page
      .getByText("All mail tasks that failed with an error like Error: The mailbox is full")
      .waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Retry all" }).click();
    await expect.poll(() => group("full").getByRole("button").isDisabled()).toBe(true);
    expect(await positionsOf(group("gone"), group("full"))).toEqual(positions);
    await page.getByRole("button", { name: "1 new" }).click();
    await expect.poll(() => group("full").count()).toBe(0);
    expect(await page.getByRole("listitem").first().textContent()).toContain("on fire");
    await page.getByRole("link", { name: "see its tasks" }).first().click();
    await page.getByRole("heading", { name: "Error", exact: true }).waitFor();
    await page.getByRole("row", { name: /The mailbox is on fire/ }).waitFor();
    expect(await page.getByRole("row").count()).toBe(2);
    await page.getByRole("button", { name: "Retry all" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Retry all" }).click();
    await page.getByText(/None left of/).waitFor();
  },
  "whoever goes back in time reads only where he stops": async (browser: Browser) => {
    await using served = await serveDashboard([mail]);
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    await page.getByText("No queues yet.").waitFor();
    const moments = new Set<string>();
    page.on("request", (request) => {
      const [, at] = /at%3D(.*?)Z/.exec(request.url()) ?? [];
      if (at) moments.add(at);
    });
    await page.evaluate(`for (let n = 0; n < 12; n += 1) {
      document.body.dispatchEvent(new KeyboardEvent("keydown", { key: "[", bubbles: true }));
    }`);
    await page
      .locator(".moment")
      .getByText(/^(1m 59s|2m|2m 1s) ago/)
      .waitFor();
    await page.getByText(/state as of [12]m/).waitFor();
    await expect.poll(() => moments.size).toBe(1);
    await page.getByRole("button", { name: "Back to now" }).click();
    await page.getByText("Live").waitFor();
  },
};

describe("a page that stands still", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test.each(Object.entries(stories))("%s", (_name, story) => story(browser));
});
