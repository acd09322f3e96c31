/** The reference's lines that mount the feed, run as they are written. */
import { once } from "node:events";
import { gzipSync } from "node:zlib";
import express from "express";
import Fastify from "fastify";
import { Hono } from "hono";
import { expect, onTestFinished, test } from "vitest";
import type { TaskFeed } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/index.ts";
import { readPages } from "../../repo/docs/pages.ts";
import { serveFeed } from "./served-feed.ts";

type Post = (path: string, init: RequestInit) => Promise<Response>;

const ID = "820982911946154508";
const JSON_TYPE = { "content-type": "application/json" };
const BODIES: [Record<string, string>, string | Buffer, unknown][] = [
  [{ "content-type": "application/x-www-form-urlencoded" }, "a[b]=c", { "a[b]": "c" }],
  [{ "content-type": "application/vnd.api+json" }, "[1]", [1]],
  [{ ...JSON_TYPE, "content-encoding": "gzip" }, gzipSync("[2]"), [2]],
  [JSON_TYPE, "", true],
  [JSON_TYPE, `[${ID}]`, [ID]],
];

function mount(name: string, server: unknown, feed: TaskFeed): void {
  const page = readPages().find(({ path }) => path.endsWith("guides/task-feed.md"));
  const lines = page?.blocks.find(({ text }) => text.startsWith(`// ${name}`))?.text ?? "";
  new Function("server", "feed", "express", lines)(server, feed, express);
}

const SERVERS: Record<string, (feed: TaskFeed) => Promise<Post>> = {
  async Express(feed) {
    const site = express();
    mount("Express", site, feed);
    const server = site.listen(0, "127.0.0.1");
    onTestFinished(() => server.close().closeAllConnections());
    await once(server, "listening");
    return (path, init) => fetch(`http://127.0.0.1:${Object(server.address()).port}${path}`, init);
  },
  async Fastify(feed) {
    const server = Fastify({ forceCloseConnections: true });
    onTestFinished(() => server.close());
    mount("Fastify", server, feed);
    const url = await server.listen({ port: 0, host: "127.0.0.1" });
    return (path, init) => fetch(url + path, init);
  },
  async Hono(feed) {
    const server = new Hono();
    mount("Hono", server, feed);
    return async (path, init) => server.request(path, init);
  },
};

test.each(Object.entries(SERVERS))("callbacks take every body behind %s", async (_, serve) => {
  let token = Promise.withResolvers<string>();
  const approve = defineTask({
    name: "approve",
    async run(_: undefined, ctx) {
      const approval = await ctx.callback("approve", { timeout: "1h" });
      token.resolve(approval.token);
      return await approval.result();
    },
  });
  await using fed = await serveFeed({ tasks: [approve] });
  await fed.app.createWorker().start();
  const post = await serve(fed.feed);
  expect((await post("/progress/follow-task.js", {})).status).toBe(200);
  for (const [headers, body, value] of BODIES) {
    token = Promise.withResolvers<string>();
    const task = await fed.app.tasks.enqueue("approve", undefined);
    const path = `/progress?callback=${await token.promise}`;
    expect((await post(path, { method: "POST", headers, body })).status).toBe(200);
    expect(await task.result()).toEqual(value);
  }
});
