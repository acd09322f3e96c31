/** The dashboard under a path of the servers that people have. */
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import { connect, createServer as createHttp2Server } from "node:http2";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import express from "express";
import fastify from "fastify";
import { type Context, Hono } from "hono";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createClient } from "../../../src/client/index.ts";
import { createDashboard, createTaskFeed, type Dashboard } from "../../../src/dashboard/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";

/** As the guide mounts it. */
const SERVERS: Readonly<Record<string, (dashboard: Dashboard) => Promise<Server>>> = {
  "node:http": async ({ node }) => createServer(node),
  express: async ({ node }) => createServer(express().use("/admin/etask", node)),
  "express that reads bodies": async ({ node }) =>
    createServer(express().use(express.json()).use("/admin/etask", node)),
  "express that keeps bodies as they came": async ({ node }) =>
    createServer(
      express()
        .use(express.raw({ type: "*/*" }))
        .use("/admin/etask", node),
    ),
  fastify: async ({ node }) => {
    const app = fastify();
    app.all("/admin/etask*", node);
    await app.ready();
    return app.server;
  },
  "fastify that hands over its inner request": async ({ node }) => {
    const app = fastify();
    app.all("/admin/etask", (request, reply) => node(request, reply));
    app.all("/admin/etask/*", (request, reply) => {
      reply.hijack();
      return node(request.raw, reply.raw, request.body);
    });
    await app.ready();
    return app.server;
  },
};

/** Serves for as long as `ask` runs, which gets the address of the dashboard. */
async function asking<T>(server: Server, ask: (url: string) => Promise<T>): Promise<T> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  try {
    return await ask(`http://127.0.0.1:${(server.address() as AddressInfo).port}/admin/etask`);
  } finally {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  }
}

test.each(Object.entries(SERVERS))("dashboard: mounted in %s", async (_name, serverWith) => {
  await using app = await createApp({ store: createMemoryStorage().open(), logger: false });
  const server = await serverWith(createDashboard(app, { authorize: "local" }));
  await asking(server, async (mounted) => {
    const url = `${mounted}/`;
    for (const address of [url, url.slice(0, -1)]) {
      expect(await (await fetch(address)).text()).toContain("<title>");
    }
    const client = createClient({ url });
    expect(await client.act({ action: "enqueue", name: "x", input: "ä" })).toMatchObject({
      done: 1,
    });
    for await (const { rows } of client.follow("tasks")) {
      expect(rows).toMatchObject([{ name: "x", input: '"ä"' }]);
      break;
    }
  });
});

test("dashboard: authorize sees the request as the server has it", async () => {
  await using app = await createApp({ store: createMemoryStorage().open(), logger: false });
  const asked = (server: Server) =>
    asking(server, async (url) => (await fetch(`${url}/api/session`)).json());

  const { node } = createDashboard(app, {
    authorize: (_request, own) => ({ rights: "all", user: String(own.user) }),
  });
  const web = express();
  web.use((request, _response, next) => {
    Object.assign(request, { user: "anna" });
    next();
  });
  expect(await asked(createServer(web.use("/admin/etask", node)))).toMatchObject({ user: "anna" });

  const fast = fastify().decorateRequest("user", "");
  fast.addHook(
    "onRequest",
    async (request) => Object.assign(request, { user: "ben" }) && undefined,
  );
  fast.all("/admin/etask*", node);
  await fast.ready();
  expect(await asked(fast.server)).toMatchObject({ user: "ben" });

  const { fetch: answer } = createDashboard(app, {
    authorize: (_request, own: Context) => ({
      rights: "all",
      user: own.req.header("x-user") ?? "",
    }),
  });
  const hono = new Hono().all("/admin/etask/*", (context) => answer(context.req.raw, context));
  const headers = { "x-user": "carl" };
  const session = await hono.request("/admin/etask/api/session", { headers });
  expect(await session.json()).toMatchObject({ user: "carl" });
});

test("dashboard: over HTTP/2, where the host has another header", async () => {
  await using app = await createApp({ store: createMemoryStorage().open(), logger: false });
  const hosts: (string | null)[] = [];
  const { node } = createDashboard(app, {
    authorize: ({ headers, url }) => {
      hosts.push(headers.get("host"), new URL(url).host);
      return "all";
    },
  });
  const local = createDashboard(app, { authorize: "local" });
  const server = createHttp2Server((request, response) =>
    (request.url.startsWith("/local") ? local.node : node)(request, response),
  );
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = connect(`http://${host}`);
  const ask = async (path: string, body?: unknown) => {
    const post = { ":method": "POST", "content-type": "application/json", "x-etask": "1" };
    const stream = client.request({
      ...(body ? { ...post, origin: `http://${host}` } : {}),
      ":path": path,
    });
    stream.end(body && JSON.stringify(body));
    return JSON.parse((await stream.setEncoding("utf8").toArray()).join(""));
  };
  expect(await ask("/etask/api/session")).toMatchObject({ store: "memory" });
  expect(await ask("/local/api/session")).toMatchObject({ store: "memory" });
  const act = { action: "enqueue", name: "x", input: 1 };
  expect(await ask("/etask/api/act", act)).toMatchObject({ done: 1 });
  expect(new Set(hosts)).toEqual(new Set([host]));
  client.close();
  server.close();
});

test("dashboard: a body that is gone is told, with the remedy", async () => {
  await using app = await createApp({ store: createMemoryStorage().open(), logger: false });
  const { fetch: answer } = createDashboard(app, { authorize: () => "all" });
  const headers = { "content-type": "application/json", "x-etask": "1" };
  const request = new Request("http://here/api/act", { method: "POST", headers, body: "{}" });
  await request.text();
  expect(await (await answer(request)).json()).toMatchObject({
    code: "INVALID_OPTIONS",
    message: expect.stringContaining("request.clone()"),
  });
});

test("dashboard: mounted in what speaks of requests, where nobody is at the machine itself", async () => {
  await using app = await createApp({ store: createMemoryStorage().open(), logger: false });
  const open = createDashboard(app, { authorize: () => "all" });
  const closed = createDashboard(app, { authorize: "local" });
  const hono = new Hono()
    .all("/admin/etask/*", (context) => open.fetch(context.req.raw))
    .all("/closed/*", (context) => closed.fetch(context.req.raw));
  const session = await hono.request("/admin/etask/api/session");
  expect(await session.json()).toMatchObject({ store: "memory" });
  const refused = await hono.request("/closed/api/session");
  expect(refused.status).toBe(403);
  expect(await refused.text()).toContain("does not expose the client's address");
});

test("dashboard: the promise of an app is opened by the first request, or by a later one", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-dashboard-"));
  const directory = join(folder, "store");
  await writeFile(directory, "in the way");
  const app = createApp({ store: `embedded:${directory}`, logger: false });
  const dashboard = createDashboard(app, { authorize: () => "all" });
  const feed = createTaskFeed(app, { secret: "s".repeat(32) });
  const ask = () => dashboard.fetch(new Request("http://here/etask/api/session"));
  const follow = () => {
    const headers = { authorization: `Bearer ${feed.token("x")}` };
    return feed.fetch(new Request("http://here/progress", { headers }));
  };
  const refused = await ask();
  expect([refused.status, await refused.json()]).toMatchObject([409, { code: "STORE_REFUSED" }]);
  expect((await follow()).status).toBe(503);
  await rm(directory);
  expect((await ask()).status).toBe(200);
  expect((await follow()).status).toBe(404);
  await (await app).close();
  await rm(folder, { recursive: true });
});
