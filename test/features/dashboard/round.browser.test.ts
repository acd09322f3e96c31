/** One round of actions on each store that has a server, mounted behind a proxy, in a browser. */
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { defineDeaf, defineSync } from "./outcomes.ts";
import { choose, failAll, goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  // Browsers trust this machine's own names, and then say more about a request.
  browser = await startBrowser(["--host-resolver-rules=MAP tools.example 127.0.0.1"]);
});
afterAll(() => browser.close());

const PUBLIC_PATH = "/ops/tasks/";
const ANNA = { user: { id: "anna" } };

/** What nginx does with `proxy_pass` to a path: it replaces the host and the path's beginning. */
async function startProxy(target: string) {
  const { host, pathname } = new URL(target);
  const proxy = createServer((asked, answer) => {
    const { method, url = "", headers } = asked;
    if (!url.startsWith(PUBLIC_PATH)) return void answer.writeHead(404).end();
    const path = `${pathname}${url.slice(PUBLIC_PATH.length)}`;
    const passed = request(target, { method, path, headers: { ...headers, host } });
    asked.pipe(passed);
    passed.on("response", (found) => {
      answer.writeHead(found.statusCode ?? 0, found.headers);
      found.pipe(answer);
    });
    passed.on("error", () => answer.destroy());
    answer.once("close", () => passed.destroy());
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://tools.example:${(proxy.address() as AddressInfo).port}${PUBLIC_PATH}`,
    [Symbol.dispose]: () => {
      proxy.closeAllConnections();
      proxy.close();
    },
  };
}

function press(page: Page, name: string): Promise<void> {
  return page.getByRole("button", { name, exact: true }).click();
}

function agree(page: Page, name: string): Promise<void> {
  return page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
}

function defineMail() {
  return defineTask<number>({
    name: "mail",
    limit: { across: "relay", running: 2 },
    retry: { attempts: 1 },
    run: () => {
      throw new Error("the relay is down");
    },
  });
}

test.each([
  ["PostgreSQL", () => startPostgres()],
  ["etcd", () => startEtcd()],
] as const)("dashboard: a round of actions on %s, behind a proxy", async (_name, startStore) => {
  await using store = await startStore();
  const [mail, deaf] = [defineMail(), defineDeaf()];
  const authorize = () => ({ rights: "all", user: "olga" }) as const;
  const tasks = [mail, deaf.task, defineSync()];
  await using served = await serveDashboard(tasks, { authorize }, { store: store.url });
  using _handlers = deaf;
  using proxy = await startProxy(served.url);
  const { app } = served;
  await failAll(app, await mail.delayMany([1, 2, 3]));
  await using watched = await openPage(browser, proxy.url);
  const { page } = watched;
  await page.getByText("Live", { exact: true }).waitFor();
  await retryAndPurge(page, app);
  await configure(page, app);
  await enqueueAndSchedule(page, app);

  await app.createWorker().start();
  // With a long grace, it is still running however slow the browser is.
  await (await deaf.start("asked")).cancel({ grace: "1h" });
  await deaf.task.delay("later", { id: "later", in: "1h" });
  await goTo(page, "tasks?name=deaf");
  await page.getByRole("row", { name: /running asked to stop/ }).waitFor();
  await page.getByRole("checkbox", { name: "Select all on this page" }).check();
  await press(page, "Cancel");
  await agree(page, "Cancel tasks");
  await page.getByText("1 cancelled, 1 asked to stop.").waitFor();
  expect(await app.tasks.get("later")).toMatchObject({
    state: "cancelled",
    cancel: { by: "olga" },
  });
  await goTo(page, "task/later");
  await choose(page, "Remove");
  await agree(page, "Remove");
  await page.getByText("later removed.").waitFor();
  expect(await app.tasks.get("later")).toBeUndefined();
  expect(watched.faults).toEqual([]);
});

async function retryAndPurge(page: Page, app: App): Promise<void> {
  const waiting = async () => (await app.tasks.list({ state: "pending" })).items.length;
  await goTo(page, "tasks?tab=failed");
  await press(page, "Retry all that match");
  await agree(page, "Retry all");
  await page.getByText("3 retried.").waitFor();
  expect(await waiting()).toBe(3);
  await goTo(page, "queue/default");
  await press(page, "Pause");
  await agree(page, "Pause");
  await page.getByText(/Paused .* by olga/).waitFor();
  await choose(page, "Purge");
  await page.getByRole("dialog").getByRole("textbox").fill("default");
  await agree(page, "Remove them");
  await expect.poll(waiting).toBe(0);
  await press(page, "Resume");
  await page.getByText("default resumed.").waitFor();
  expect((await app.queues.get("default")).paused).toBeUndefined();
}

async function configure(page: Page, app: App): Promise<void> {
  await goTo(page, "limit/relay");
  await press(page, "Set relay");
  await page.getByLabel("Tasks running at once").fill("5");
  await agree(page, "Set");
  await page.getByText("Lets 5 tasks run at once").waitFor();
  expect((await app.limits.get("relay")).count).toBe(5);
}

async function enqueueAndSchedule(page: Page, app: App): Promise<void> {
  await goTo(page, "kind/sync");
  await page.getByText("Enqueue a task").click();
  await page.getByLabel("Input (JSON").fill(JSON.stringify(ANNA));
  await press(page, "Enqueue");
  await page.getByText(" enqueued.").waitFor();
  await app.schedules.create("nightly", { task: "sync", input: ANNA, cron: "0 3 1 1 *" });
  await goTo(page, "schedule/nightly");
  await press(page, "Run now");
  await agree(page, "Run now");
  await page.getByText("No task was created").waitFor();
  expect((await app.tasks.list({ name: "sync" })).items).toMatchObject([{ input: ANNA }]);
  await page.getByText("Edit", { exact: true }).click();
  await page.getByLabel("Cron expression", { exact: true }).fill("0 4 1 1 *");
  await press(page, "Save");
  await page.getByText("0 4 1 1 * (UTC)").waitFor();
  await press(page, "Pause");
  await agree(page, "Pause");
  await page.getByText("None while it is paused.").waitFor();
  const edited = { cron: "0 4 1 1 *", paused: { by: "olga" } };
  expect(await app.schedules.get("nightly")).toMatchObject(edited);
}
