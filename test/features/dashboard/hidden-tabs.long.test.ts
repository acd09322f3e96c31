/** Tabs that follow tasks leave the browser's connections to the site, in a real browser. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import type { Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { createDashboard, createTaskFeed } from "../../../src/dashboard/index.ts";
import { createApp, defineStream, defineTask } from "../../../src/index.ts";
import { createVirtualClock } from "../../../src/testing/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { defineTeller } from "../../support/teller.ts";
import { SECRET, serveFeed } from "./served-feed.ts";
import { startBrowser } from "./support.ts";

/** A browser without a window hides no tab. Timers of hidden tabs fire only on `tick()`. */
const TAB = `
  const [later, cancel, held] = [setTimeout, clearTimeout, new Map()];
  let next = 0;
  window.setTimeout = (run, ms) => document.hidden ? (held.set(--next, run), next) : later(run, ms);
  window.clearTimeout = (id) => held.delete(id) || cancel(id);
  window.tick = () => [...held].forEach(([id, run]) => held.delete(id) && run());
  window.hide = (hidden) => {
    const of = (value) => ({ value, configurable: true });
    const visibilityState = of(hidden ? "hidden" : "visible");
    Object.defineProperties(document, { hidden: of(hidden), visibilityState });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  window.seen = {};
  window.note = async (name, values, pick) => {
    const all = (seen[name] = []);
    try {
      for await (const value of values) all.push(pick(value));
      all.push("over");
    } catch (error) {
      all.push(error.status ?? String(error));
    }
  };`;

function clientScript() {
  const entryPoints = [fileURLToPath(new URL("../../../src/client/index.ts", import.meta.url))];
  return buildSync({ entryPoints, bundle: true, format: "esm", write: false }).outputFiles[0]?.text;
}

async function serveSite() {
  const [{ task, tell }, clock] = [defineTeller(), createVirtualClock()];
  const app = await createApp({ store: "memory:", logger: false, tasks: [task] });
  const feed = createTaskFeed(app, { secret: SECRET, clock });
  const token = () => feed.token({ tag: "acme" }, { streams: ["answer"], expiresIn: "1m" });
  const own = await serveFeed();
  const dashboard = createDashboard(own.app, { authorize: "local" });
  const api = createDashboard(app, { authorize: "local" });
  let open = 0;
  const server = createServer((request, response) => {
    open += 1;
    response.once("close", () => {
      open -= 1;
    });
    const { url = "" } = request;
    if (url === "/follow-task.js") void own.feed.node(request, response);
    else if (url.startsWith("/progress")) void feed.node(request, response);
    else if (url.startsWith("/admin")) void dashboard.node(request, response);
    else if (url.startsWith("/api-of-app")) void api.node(request, response);
    else if (url === "/client.js") {
      response.setHeader("content-type", "text/javascript").end(clientScript());
    } else response.end(url === "/token" ? token() : "A page");
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const browser = await startBrowser();
  onTestFinished(async () => {
    await browser.close();
    server.close().closeAllConnections();
    await Promise.all([app.close(), own[Symbol.asyncDispose]()]);
  });
  const context = await browser.newContext();
  context.setDefaultTimeout(HANG_MS);
  await context.addInitScript(`{${TAB}}`);
  const tab = async (script = "", path = "/") => {
    const page = await context.newPage();
    await page.goto(url + path);
    // Chromium may collect a promise that only its debugger awaits.
    await page.evaluate(`void import("/follow-task.js").then((client) => {
      const token = () => fetch("/token").then((response) => response.text());
      ${script};
      globalThis.isLoaded = true;
    })`);
    // `waitForFunction` polls with `eval`, which the dashboard's content security policy refuses.
    await expect.poll(() => page.evaluate("globalThis.isLoaded")).toBe(true);
    return page;
  };
  await app.createWorker({ drain: 0 }).start();
  await app.tasks.enqueue("teller", {}, { id: "a", tags: ["acme"] });
  return { app, tell, clock, token, tab, open: () => open };
}

const FOLLOW = `
  note("task", client.followTask("/progress", token, { id: "a" }), (task) => task.state);
  note("list", client.followTasks("/progress", token), (list) => list.items[0]?.state);
  note("text", client.followStream("/progress", token, "answer", { id: "a" }), (e) => e.value);`;

const sees = (page: Page, what: string) => expect.poll(() => page.evaluate(`tick(), seen.${what}`));

test("tabs: hidden ones hold no connection, and miss neither a chunk nor the end", async () => {
  const { app, tell, clock, tab, open } = await serveSite();
  tell(1);
  const pages: Page[] = [];
  for (let n = 0; n < 7; n += 1) {
    const page = await tab(`hide(${n % 2 === 1}); ${FOLLOW}`);
    await sees(page, "text").toEqual([1]);
    await page.evaluate("hide(true)");
    pages.push(page);
  }
  await expect.poll(open).toBe(0);
  const [first, second] = pages as [Page, Page];
  tell(2, 2);
  await clock.advance(61_000);
  await sees(first, "text").toEqual([1, 2, 2]);
  await second.evaluate("hide(false)");
  tell(3);
  await expect.poll(() => second.evaluate("seen.text")).toEqual([1, 2, 2, 3]);
  await expect.poll(open).toBe(1);
  tell(4, "end");
  await sees(first, "list.at(-1)").toBe("succeeded");
  await sees(second, "text.at(-1)").toBe("over");
  await app.tasks.remove("a");
  for (const page of pages) await page.evaluate("tick()");
  for (const page of pages) {
    await sees(page, "text").toEqual([1, 2, 2, 3, 4, "over"]);
    await sees(page, "task.slice(-2)").toEqual(["succeeded", "over"]);
  }
});

test("tabs: a visible one holds two connections for any number of tasks", async () => {
  const { tell, token, tab, open } = await serveSite();
  const page = await tab(`for (let n = 0; n < 300; n += 1) {
    note(n, client.followTask("/progress", "${token()}", { id: "a" }), (task) => task.state);
  }`);
  const count = (state: string) =>
    page.evaluate(`Object.values(seen).filter((all) => all.includes("${state}")).length`);
  await expect.poll(() => count("running")).toBe(300);
  await expect.poll(open).toBe(2);
  tell("end");
  await expect.poll(() => count("succeeded")).toBe(300);
});

test("tabs: the API's client follows answers and a stream while it is hidden", async () => {
  const { tell, tab, open } = await serveSite();
  const page = await tab(`hide(true); import("/client.js").then(({ createClient }) => {
    const api = createClient({ url: location.origin + "/api-of-app/" });
    note("task", api.follow("task", { id: "a" }), (each) => JSON.stringify(each));
    note("text", api.stream("a", "answer"), (event) => event.value);
  })`);
  tell(1);
  await sees(page, "text").toEqual([1]);
  await expect.poll(open).toBe(0);
  tell(2, "end");
  await sees(page, "text").toEqual([1, 2, "over"]);
  await sees(page, "task.at(-1)").toContain('"state":"succeeded"');
  await expect.poll(open).toBe(0);
});

test("tabs: the dashboard lets go as soon as it is hidden", async () => {
  const { tab, open } = await serveSite();
  const page = await tab("", "/admin/");
  await page.getByRole("heading", { level: 1 }).waitFor();
  await expect.poll(open).toBe(1);
  await page.evaluate("hide(true)");
  await expect.poll(open).toBe(0);
  await page.evaluate("hide(false)");
  await expect.poll(open).toBe(1);
});

test("polls: they end by themselves, and show a removed task only to its own token", async () => {
  const answer = defineStream<number>("answer");
  const flow = defineTask({
    name: "flow",
    retention: 0,
    run: (_: undefined, ctx) =>
      ctx.step("one", async () => {
        await ctx.stream(answer).write(1);
        return "done";
      }),
  });
  await using fed = await serveFeed({ tasks: [flow] });
  const { app, feed, url } = fed;
  const poll = async (tag: string, query: string) => {
    const token = feed.token({ tag }, { result: true, streams: [answer] });
    const headers = { authorization: `Bearer ${token}.${query}&poll=1` };
    return (await fetch(url, { headers })).text();
  };
  const task = await app.tasks.enqueue("flow", undefined, { id: "a", tags: ["acme"] });
  await app.tasks.enqueue("flow", undefined, { id: "b", tags: ["acme"] });
  await app.tasks.remove("b");
  expect(await poll("acme", "id=a")).toContain('"pending"');
  const dashboard = createDashboard(app, { authorize: () => "all" });
  for (const path of ["follow?look=overview", "stream?id=a&name=answer"]) {
    const response = await dashboard.fetch(new Request(`http://localhost/api/${path}&poll=1`));
    expect(await response.text()).toMatch(/^data: [^\n]+\n\n$/);
  }
  await app.createWorker().start();
  await expect.poll(() => app.tasks.get(task.id)).toBeUndefined();
  const [ended, text, ...refused] = await Promise.all([
    poll("acme", "id=a&seen=1"),
    poll("acme", "id=a&seen=1&stream=answer"),
    poll("acme", "id=a"),
    poll("acme", "id=b&seen=1"),
    poll("other", "id=a&seen=1"),
    poll("other", "id=a&seen=1&stream=answer"),
  ]);
  expect(ended).toContain('"result":"done"');
  expect(text).toMatch(/"value":1.*"end"/s);
  for (const each of refused) expect(each).toMatch(/^data: \{"of":0,"refused":\{"status":404/);
});
