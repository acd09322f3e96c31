/** The task feed for pages on other origins, in a real browser. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { createTaskFeed } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/index.ts";
import { SECRET, serveFeed } from "./served-feed.ts";
import { openPage, startBrowser } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

async function listen(listener: RequestListener = (_, response) => response.end("A page")) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** An expression for a page: the status that it sees, or the name of its error. */
const statusOf = (url: string, init: RequestInit) =>
  `fetch("${url}", ${JSON.stringify(init)}).then(({ status }) => status, ({ name }) => name)`;

test.each([
  ["JSON", { headers: { "content-type": "application/json", "x-trace": "1" } }, false],
  ["cookies and no preflight", { credentials: "include" }, false],
  ["the origin null", { headers: { "content-type": "application/json" } }, true],
] as const)(
  "origins: any page sees the answers of a callback, with %s",
  async (_, init, isFramed) => {
    const token = Promise.withResolvers<string>();
    const approve = defineTask({
      name: "approve",
      async run(_: undefined, ctx) {
        const approval = await ctx.callback("approve", { timeout: "1h" });
        token.resolve(approval.token);
        return approval.result();
      },
    });
    await using fed = await serveFeed({ tasks: [approve] });
    await fed.app.createWorker().start();
    const task = await fed.app.tasks.enqueue("approve", undefined);
    await using watched = await openPage(browser, await listen());
    const frame = `<iframe sandbox="allow-scripts" srcdoc="A frame"></iframe>`;
    if (isFramed) await watched.page.setContent(frame);
    const page = watched.page.frames().at(-1);
    expect(await page?.evaluate("origin === 'null'")).toBe(isFramed);
    const url = `${fed.url}?callback=${await token.promise}`;
    const post = (body: string) => page?.evaluate(statusOf(url, { ...init, method: "POST", body }));
    expect(await post("{")).toBe(400);
    expect(await post(JSON.stringify("x".repeat(1_500_000)))).toBe(413);
    expect(await post("[1]")).toBeOneOf([200, 202]);
    expect(await task.result()).toEqual([1]);
    expect(await post("[2]")).toBe(410);
  },
);

test.each([false, true])("origins: only listed ones use the feed (middleware: %s)", async (has) => {
  await using fed = await serveFeed();
  const [listed, other] = [await listen(), await listen()];
  const feed = createTaskFeed(fed.app, { secret: SECRET, origins: [listed] });
  const url = await listen((request, response) => {
    if (has) response.setHeader("Access-Control-Allow-Origin", listed).setHeader("Vary", "Cookie");
    void feed.node(request, response);
  });
  await fed.app.tasks.enqueue("held", undefined, { id: "a" });
  const token = feed.token("a", { cancel: true, streams: ["answer"] });
  const headers = { authorization: `Bearer ${token}` };

  await using stranger = await openPage(browser, other);
  for (const query of ["action=cancel", "action=cancel&callback=x"]) {
    const seen = await stranger.page.evaluate(
      statusOf(`${url}/?${query}`, { method: "POST", headers }),
    );
    expect(seen).toBe(query.includes("callback") ? 410 : "TypeError");
  }
  expect(await stranger.page.evaluate(statusOf(url, { headers }))).toBe("TypeError");
  expect((await fed.app.tasks.get("a"))?.state).toBe("pending");

  await using watched = await openPage(browser, listed);
  const seen = await watched.page.evaluate(`(async () => {
    const { followTask, requestCancel } = await import("${url}/follow-task.js");
    const seen = [];
    for await (const { state } of followTask("${url}", "${token}")) {
      if (seen.push(state) === 1) seen.push((await requestCancel("${url}", "${token}")).outcome);
    }
    for (const token of ["a.b", "${feed.token("none")}"]) {
      await followTask("${url}", token).next().catch(({ status }) => seen.push(status));
    }
    return seen;
  })()`);
  expect(seen).toEqual(["pending", "cancelled", "cancelled", 401, 404]);
  const resumed = { headers: { ...headers, "last-event-id": "wrong" } };
  expect(await watched.page.evaluate(statusOf(`${url}/?stream=answer`, resumed))).toBe(400);
  const vary = (await fetch(`${url}/follow-task.js`)).headers.get("vary");
  expect(vary).toBe(`${has ? "Cookie," : ""}accept-encoding, origin`);
});

test("origins: an entry that no browser would send is refused", async () => {
  await using fed = await serveFeed();
  const create = (origins: unknown) => () =>
    createTaskFeed(fed.app, { secret: SECRET, origins: origins as string[] });
  for (const entry of ["https://a.example/", "https://A.example:443", "https://a.example/app"]) {
    expect(create([entry])).toThrow(/origins\[0\].*Write it like "https:\/\/a.example"/);
  }
  for (const entry of ["a.example", "localhost:3000", "*", "https://*.example", "null", "", 1]) {
    expect(create(["http://localhost:3000", entry])).toThrow("origins[1] must be");
  }
  expect(create("https://a.example")).toThrow("origins must be a list");
  expect(create(["capacitor://localhost", "http://[::1]:8080"])).not.toThrow();
});
