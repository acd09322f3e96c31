/** A request that is refused before its body was read leaves its connection usable. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { serveNode } from "../../../src/dashboard/node-adapter.ts";
import { refusedWith } from "../../../src/dashboard/refusal.ts";
import { readFormOrJson } from "../../../src/dashboard/request-body.ts";
import { discardBody } from "../../../src/dashboard/unread-body.ts";
import { createWorld } from "../../support/world.ts";

const LARGE = "x".repeat(2_500_000);
const CLOSE = "connection: close\r\n";

const post = (path: string, body: string, head = "") =>
  `POST ${path} HTTP/1.1\r\nhost: a\r\n${head}content-length: ${body.length}\r\n\r\n${body}`;
const chunked = (body: string) =>
  "POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n" +
  `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`;

async function answer(request: Request): Promise<Response> {
  if (request.url.endsWith("/forbidden")) return new Response("No.", { status: 403 });
  const { status } = await readFormOrJson(request).then(() => ({ status: 200 }), refusedWith);
  return new Response("Read.", { status });
}

const node: RequestListener = (request, response) => serveNode(answer, request, response);

/** As the servers of frameworks call a `fetch` handler. */
const framework: RequestListener = async (message, response) => {
  const init = { method: "POST", body: Readable.toWeb(message), duplex: "half" };
  const { status } = await answer(new Request("http://a/", init as RequestInit));
  response.writeHead(status).end();
};

async function connectTo(listener: RequestListener): Promise<Socket> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  return connect((server.address() as AddressInfo).port, "127.0.0.1");
}

/** Writes everything to one connection before it reads, and returns the statuses. */
async function statusesOf(listener: RequestListener, sent: string): Promise<string[]> {
  const socket = await connectTo(listener);
  await new Promise((resolve, reject) => socket.on("error", reject).write(sent, resolve));
  return (await text(socket)).match(/(?<=HTTP\/1\.1 )\d+/g) ?? [];
}

test.each([
  ["a declared length", node, post("/", LARGE), "413"],
  ["chunks", node, chunked(LARGE), "413"],
  ["a missing right", node, post("/forbidden", LARGE), "403"],
  ["a bad host", node, post("/", LARGE).replace("host: a", "host: ["), "400"],
  ["chunks in a fetch handler", framework, chunked(LARGE), "413"],
])("unread body: the request after a refusal for %s is answered", async (_, by, sent, status) => {
  expect(await statusesOf(by, sent + post("/", "1", CLOSE))).toEqual([status, "200"]);
});

test("unread body: a client that closes its connection still gets the refusal", async () => {
  expect(await statusesOf(node, post("/", LARGE.repeat(8), CLOSE))).toEqual(["413"]);
});

test("unread body: the whole refusal is sent before the body has arrived", async () => {
  const socket = await connectTo(node);
  socket.write(post("/", LARGE, CLOSE).slice(0, 1_000));
  let received = "";
  for await (const chunk of socket) {
    received += chunk;
    if (received.endsWith("Read.")) break;
  }
  expect(received).toMatch(/^HTTP\/1.1 413 .*content-length: 5\r\n.*Read\.$/is);
});

test("unread body: one without an end is given up", async () => {
  const value = new Uint8Array(1_048_576);
  expect(await discardBody({ next: async () => ({ value }) }, systemClock)).toBe(false);
});

test("unread body: one that stalls is given up after 30 s", async () => {
  const { clock } = createWorld();
  const discarded = discardBody({ next: () => new Promise(() => {}) }, clock);
  await clock.advance(30_000);
  expect(await discarded).toBe(false);
});
