/** An action covers what its question named, and a form sends what the user saw, once. */
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import type { TaskState } from "../../../src/task/records/state.ts";
import { writeNodes } from "./many-nodes.ts";
import { choose, failAll, goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

async function idsIn(app: App, state: TaskState): Promise<string[]> {
  return (await app.tasks.list({ state })).items.map(({ id }) => id).sort();
}

function defineMail(retry = { attempts: 1, delay: "1h" }) {
  return defineTask({
    name: "mail",
    retry,
    run: (to: string) => {
      throw new Error(to === "full" ? "Disk full" : `No mailbox "${to}"`);
    },
  });
}

test.each([
  ["errors", "Retry all", "Retry 2 failed tasks?"],
  ["tasks?tab=failed", "Retry all that match", "Retry 2 tasks?"],
])("%s: a retry leaves out what fails while its question is open", async (hash, name, title) => {
  const mail = defineMail();
  await using served = await serveDashboard([mail]);
  const { app } = served;
  await failAll(app, await mail.delayMany(["a", "b"], (id) => ({ id })));
  await using watched = await openPage(browser, `${served.url}#/${hash}`);
  const { page } = watched;
  await button(page, name).click();
  const dialog = page.getByRole("dialog", { name: title });
  await dialog.waitFor();
  await failAll(app, [await mail.delay("c", { id: "c" })]);
  await button(dialog, "Retry all").click();
  await page.getByText(/\d retried\./).waitFor();
  expect(await idsIn(app, "pending")).toEqual(["a", "b"]);
});

test("a purge leaves out what arrives while its question is open", async () => {
  const mail = defineMail();
  await using served = await serveDashboard([mail]);
  await mail.delayMany(["a", "b"], (id) => ({ id }));
  await using watched = await openPage(browser, `${served.url}#/queue/default`);
  const { page } = watched;
  await choose(page, "Purge");
  const dialog = page.getByRole("dialog", { name: "Remove 2 waiting tasks?" });
  await dialog.getByLabel("Type default to confirm").fill("default");
  await mail.delay("c", { id: "c" });
  await button(dialog, "Remove them").click();
  await page.getByText(/purged: \d+ removed/).waitFor();
  expect(await idsIn(served.app, "pending")).toEqual(["c"]);
});

test("a purge's question does not count the steps that it leaves", async () => {
  const mail = defineMail();
  const flow = defineTask({
    name: "flow",
    queue: "flows",
    run: (_: undefined, ctx) => ctx.run(mail, "step"),
  });
  await using served = await serveDashboard([mail, flow]);
  const { app } = served;
  await using worker = app.createWorker({ queues: ["flows"] });
  await worker.start();
  await Promise.all([flow.delay(undefined), mail.delay("a", { id: "a" })]);
  const waiting = async () => (await app.queues.get("default")).waiting;
  await expect.poll(waiting).toBe(2);
  await using watched = await openPage(browser, `${served.url}#/queue/default`);
  const { page } = watched;
  await choose(page, "Purge");
  const dialog = page.getByRole("dialog", { name: "Remove 1 waiting task?" });
  await dialog.getByLabel("Type default to confirm").fill("default");
  await button(dialog, "Remove them").click();
  await page.getByText("purged").waitFor();
  expect([await app.tasks.get("a"), await waiting()]).toEqual([undefined, 1]);
  await choose(page, "Purge");
  await page.getByText("Nothing to remove.").waitFor();
});

test("a search stays on the way to a group's tasks, and to another tab", async () => {
  const mail = defineMail();
  await using served = await serveDashboard([mail]);
  await failAll(served.app, await mail.delayMany(["ann", "bob"], (id) => ({ id })));
  await using watched = await openPage(browser, `${served.url}#/tasks?text=ann`);
  const { page } = watched;
  const rows = () => page.locator("tr[data-id] th").allTextContents();
  await page.getByRole("navigation", { name: "Lists" }).getByText("Failed").click();
  await page.locator(".tabs [aria-current]").getByText("Failed").waitFor();
  await expect.poll(rows).toEqual(["ann"]);
  expect(await page.getByLabel("Contains").inputValue()).toBe("ann");

  await goTo(page, "errors?text=ann");
  await page.getByRole("link", { name: "see its tasks" }).click();
  await page.getByText("Only failures that match “ann”.").waitFor();
  await expect.poll(rows).toEqual(["ann"]);
  await button(page, "Retry all").click();
  await button(page.getByRole("dialog", { name: "Retry 1 failed task?" }), "Retry all").click();
  await page.getByText("1 retried.").waitFor();
  expect(await idsIn(served.app, "pending")).toEqual(["ann"]);
});

test("errors that differ only in their status are retried apart", async () => {
  const call = defineTask({
    name: "call",
    run: (status: number) => {
      throw Object.assign(new Error("Request failed"), { status });
    },
  });
  await using served = await serveDashboard([call]);
  await failAll(served.app, await call.delayMany([404, 503], (status) => ({ id: `s${status}` })));
  await using watched = await openPage(browser, `${served.url}#/errors`);
  const { page } = watched;
  await button(page.locator("li", { hasText: "(status 503)" }), "Retry all").click();
  await button(page.getByRole("dialog", { name: "Retry 1 failed task?" }), "Retry all").click();
  await page.getByText("1 retried.").waitFor();
  expect(await idsIn(served.app, "pending")).toEqual(["s503"]);
});

test("a group that will be retried leads to its own tasks", async () => {
  const mail = defineMail({ attempts: 2, delay: "1h" });
  await using served = await serveDashboard([mail]);
  await mail.delayMany(["ann", "full"], (id) => ({ id }));
  await mail.delay("later", { id: "later", in: "1h" });
  await served.app.createWorker().start();
  await expect.poll(() => idsIn(served.app, "scheduled")).toHaveLength(3);
  await using watched = await openPage(browser, `${served.url}#/errors`);
  const { page } = watched;
  await page.locator("li", { hasText: "Disk full" }).getByText("see its tasks").click();
  await expect.poll(() => page.locator("tr[data-id] th").allTextContents()).toEqual(["full"]);
  expect(await button(page, "Retry all").count()).toBe(0);
});

test("a signal form keeps its signal, and that of a parent leads to the child", async () => {
  const [manager, finance] = [defineSignal<string>("manager"), defineSignal<string>("finance")];
  const approve = defineTask({
    name: "approve",
    run: async (_: undefined, ctx) => [await ctx.waitFor(manager), await ctx.waitFor(finance)],
  });
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) => ctx.run(approve, undefined),
  });
  await using served = await serveDashboard([order, approve]);
  const { app } = served;
  await app.createWorker({ awake: 0 }).start();
  const task = await order.delay(undefined, { id: "o7" });
  await using watched = await openPage(browser, `${served.url}#/task/o7`);
  const { page } = watched;
  const signal = page.getByLabel("Signal", { exact: true });
  await page.getByText("signal manager").first().waitFor();
  await choose(page, "Send a signal…");
  await page.getByText("waits for manager.").waitFor();
  await signal.fill("manager");
  await button(page, "Send").click();
  await page.getByRole("alert").getByText("Nothing was sent").waitFor();

  await page.getByRole("link", { name: "Send it there" }).click();
  await page.getByRole("heading", { name: "approve", level: 1 }).waitFor();
  await expect.poll(() => signal.inputValue()).toBe("manager");
  await app.tasks.signal("o7/approve", "manager", "by another manager");
  await page.getByText("The workflow no longer waits for manager.").waitFor();
  await page.getByLabel("Value (JSON)").fill('"by this manager"');
  await button(page, "Send").click();
  await button(page, "Send anyway").click();
  await page.getByText("Signal manager sent.").waitFor();
  await app.tasks.signal("o7/approve", "finance", "by finance");
  expect(await task.result()).toEqual(["by another manager", "by finance"]);
});

test("a draft stays with its subject, and a double click sends it once", async () => {
  const mail = defineMail();
  await using served = await serveDashboard([mail]);
  await mail.delay("a", { queue: "one" });
  await mail.delay("b", { queue: "two" });
  await using watched = await openPage(browser, `${served.url}#/kind/other`);
  const { page } = watched;
  const input = page.getByLabel("Input (JSON");
  await page.getByText("Enqueue a task").click();
  await input.fill('"for other"');
  await goTo(page, "kind/mail");
  await page.getByRole("heading", { name: "mail", level: 1 }).waitFor();
  expect(await input.inputValue()).toBe("");

  const sent: unknown[] = [];
  page.on("request", (request) => {
    if (request.url().endsWith("api/act")) sent.push(request.postDataJSON().input);
  });
  await page.getByText("Enqueue a task").click();
  await input.fill('"first"');
  await button(page, "Enqueue").click();
  await expect.poll(() => input.inputValue()).toBe("");
  // The second half of a double click, after the answer to the first.
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await input.fill('"second"');
  await button(page, "Enqueue").click();
  await expect.poll(() => sent).toContain("second");
  expect(sent).toEqual(["first", "second"]);

  await goTo(page, "queue/one");
  await page.getByText("Settings", { exact: true }).click();
  await page.getByLabel("Concurrency per worker").fill("3");
  await goTo(page, "queue/two");
  await page.getByRole("heading", { name: "Queue two" }).waitFor();
  expect(await page.getByLabel("Concurrency per worker").inputValue()).toBe("");
});

test("no plain retry passes a corrected input, and a cancel of one row asks", async () => {
  const mail = defineMail();
  await using served = await serveDashboard([mail]);
  const { app } = served;
  await failAll(app, [await mail.delay("typo", { id: "a" })]);
  await using watched = await openPage(browser, `${served.url}#/task/a`);
  const { page } = watched;
  await choose(page, "Retry with changes…");
  await page.getByLabel("Input (JSON)").fill('"ann"');
  expect(await button(page.locator(".actions"), "Retry").isDisabled()).toBe(true);
  await button(page.locator("form"), "Retry").click();
  await expect.poll(() => app.tasks.get("a")).toMatchObject({ state: "pending", input: "ann" });

  await goTo(page, "tasks?tab=waiting");
  await page.getByLabel("Select a", { exact: true }).check();
  await button(page, "Cancel").click();
  const dialog = page.getByRole("dialog", { name: "Cancel a?" });
  await dialog.getByText("their undos run").waitFor();
  expect(await idsIn(app, "pending")).toEqual(["a"]);
  await button(dialog, "Cancel tasks").click();
  await expect.poll(() => idsIn(app, "cancelled")).toEqual(["a"]);
});

test("a refused dialog keeps its text", async () => {
  const mail = defineMail();
  await using served = await serveDashboard([mail]);
  const { app } = served;
  await mail.delay("a");
  await using watched = await openPage(browser, `${served.url}#/queue/default`);
  const { page } = watched;
  await button(page, "Pause").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Reason").fill("The relay is down");
  await app.queues.set("default", { concurrency: 2 });
  await button(dialog, "Pause").click();
  await dialog.getByRole("alert").getByText("changed").waitFor();
  expect(await dialog.getByLabel("Reason").inputValue()).toBe("The relay is down");
  await button(dialog, "Pause").click();
  await dialog.waitFor({ state: "detached" });
  expect((await app.queues.get("default")).paused?.reason).toBe("The relay is down");
});

test("the past of a node offers no action", async () => {
  await using served = await serveDashboard();
  await writeNodes(served.app, 1);
  await using watched = await openPage(browser, `${served.url}#/node/node-1`);
  const { page } = watched;
  await button(page, "Drain node-1").waitFor();
  await goTo(page, `node/node-1?at=${await currentRevision(served.app.store)}`);
  await button(page, "Drain node-1").waitFor({ state: "detached" });
  await page.getByText("The node is").waitFor();
  expect(await button(page, "Drain node-1").count()).toBe(0);
});
