/** Streams of events carry any text, and do not keep a server from closing. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { followEvents } from "../../../src/client/events.ts";
import { createClient, followTask } from "../../../src/client/index.ts";
import { createDashboard, createTaskFeed } from "../../../src/dashboard/index.ts";
import { serveNode } from "../../../src/dashboard/node-adapter.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";

const TEXT = "Main Street 1\u2028Springfield\u2029\u0085\r\n\ndata: 1";
const echo = defineTask({ name: "echo", run: (text: string) => text });

/** Serves a dashboard, and a feed under `/feed`, through one of their two handlers. */
async function serve(by: "node" | "fetch") {
  const app = await createApp({
    store: createMemoryStorage().open(),
    tasks: [echo],
    logger: false,
  });
  const dashboard = createDashboard(app, { authorize: () => "all" });
  const feed = createTaskFeed(app, { secret: "s".repeat(32) });
  const listener: RequestListener = (request, response) => {
    const served = request.url === "/feed" ? feed : dashboard;
    if (by === "node") return served.node(request, response);
    // As in Hono or Next: nothing but the handler ends a stream.
    Object.assign(request.socket, { server: undefined });
    return serveNode((each) => served.fetch(each), request, response);
  };
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const stop = new AbortController();
  return {
    ...{ app, feed, server, url, signal: stop.signal },
    [Symbol.asyncDispose]: async () => {
      stop.abort();
      server.close().closeAllConnections();
      await app.close();
    },
  };
}

test("streams: line separators in users' text arrive as text", async () => {
  await using served = await serve("node");
  const { app, feed, url, signal } = served;
  await app.createWorker().start();
  const task = await echo.delay(TEXT);
  await task.settle();
  const { id } = task;
  const page = await createClient({ url }).follow("task", { id }, { signal }).next();
  expect(page.value?.task.result).toBe(TEXT);
  const token = feed.token(id, { result: true });
  expect((await followTask(`${url}feed`, token).next()).value?.result).toBe(TEXT);
  // Older clients split lines at these characters.
  const raw = await fetch(`${url}feed`, { headers: { authorization: `Bearer ${token}` } });
  expect(await raw.text()).toMatch(/^data: .*Springfield.*\n\n$/);
});

test("streams: only CR and LF end a line, wherever the chunks are cut", async () => {
  const bytes = Buffer.from(": hello\n\ndata: a\u2028b\r\ndata:c\r\n\r\ndata: d\r\rdata: cut off");
  const connect = async () =>
    new Response(
      new ReadableStream({
        start: (controller) => {
          for (const byte of bytes) controller.enqueue(Uint8Array.of(byte));
        },
      }),
    );
  const events = followEvents(connect, () => true, {});
  expect([(await events.next()).value, (await events.next()).value]).toEqual(["a\u2028b\nc", "d"]);
  await events.return();
});

test.each(["node", "fetch"] as const)(
  "streams: a server closes although pages follow it, through %s",
  async (by) => {
    await using served = await serve(by);
    const { feed, server, url, signal } = served;
    const { id } = await echo.delay("waits for ever");
    const followers = [
      createClient({ url }).follow("overview", {}, { signal }),
      followTask(`${url}feed`, feed.token(id), { signal }),
    ];
    const seen = new Set<unknown>();
    const following = followers.map(async (each) => {
      for await (const _ of each) seen.add(each);
    });
    void Promise.allSettled(following);
    await expect.poll(() => seen.size).toBe(2);
    expect(await new Promise((resolve) => server.close(resolve))).toBeUndefined();
  },
);

test("streams: after a routine end, the client repeats no answer and no line of a log", async () => {
  const asked: string[][] = [];
  const server = createServer((request, response) => {
    const count = asked.push(new URL(`http://localhost${request.url}`).searchParams.getAll("look"));
    const events = [
      { look: 0, answer: { failed: 3, revision: count, now: String(count) } },
      { look: 1, answer: { lines: [{ line: count, at: "2030-01-01T00:00:00.000Z" }], dropped: 0 } },
    ];
    response.writeHead(200, { "content-type": "text/event-stream", connection: "close" });
    response.end(events.map((each) => `data: ${JSON.stringify(each)}\n\n`).join(""));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const heard: number[] = [];
  const looks = [["failed"], ["log", { id: "a" }]] as const;
  for await (const { look } of createClient({ url }).followAll(looks)) {
    if (heard.push(look) === 3) break;
  }
  server.close();
  expect(heard).toEqual([0, 1, 1]);
  expect(asked[1]).toEqual(["failed?", "log?id=a&after=1&afterAt=2030-01-01T00%3A00%3A00.000Z"]);
});
