/**
 * Lets a `fetch`-style handler serve Node's `http` and `http2` servers, and frameworks built on
 * them, such as Express and Fastify. `serveNode` converts the request into a web `Request`, calls
 * the handler, and writes its `Response`.
 *
 * It also handles bodies that a framework has already parsed, drains bodies that the handler did
 * not read, and cuts event streams when the server closes.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Http2ServerRequest, Http2ServerResponse } from "node:http2";
import type { Server } from "node:net";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { Chunks } from "../base/text/body-chunks.ts";
import { systemClock } from "../base/time/clock.ts";
import { restoreBody } from "./parsed-body.ts";
import { discardBody } from "./unread-body.ts";

type Message = IncomingMessage | Http2ServerRequest;
type Reply = ServerResponse | Http2ServerResponse;

/** A request of Node's own server, or an object around it, such as Fastify's. */
export type NodeRequest = Message | { readonly raw: Message };

/** A response of Node's own server, or an object around it, such as Fastify's. */
export type NodeResponse = Reply | { readonly raw: Reply; hijack?(): unknown };

/** What frameworks add to requests. */
interface Additions {
  readonly originalUrl?: string;
  readonly body?: unknown;
  readonly rawBody?: unknown;
}

/**
 * Answers a request. `own` is the same request as the server gave it to us. With `isCutOnClose`, a
 * stream of events is cut when the server closes, so it need not end by itself.
 */
export type AnswerTo = (request: Request, own: unknown, isCutOnClose: boolean) => Promise<Response>;

/**
 * Answers a request of Node's own server. `parsed` is its body if a framework has already read it
 * and does not keep it in the request. Never rejects.
 */
export async function serveNode(
  answer: AnswerTo,
  own: NodeRequest,
  response: NodeResponse,
  parsed?: unknown,
): Promise<void> {
  // An HTTP/2 response has the same methods, and differs only in its type.
  const reply = ("raw" in response ? response.raw : response) as ServerResponse;
  // Otherwise Fastify would answer, too.
  if ("hijack" in response) response.hijack?.();
  const message = innerMessage(own);
  const chunks = chunksOf(message);
  let request: Request;
  const disconnected = new AbortController();
  reply.once("close", () => disconnected.abort());
  try {
    // Express passes its `next` function as the third argument, where we expect the body.
    const isBody = parsed !== undefined && typeof parsed !== "function";
    const body = isBody ? parsed : (own as Additions).body;
    request = webRequestOf(own, body, chunks, disconnected.signal);
  } catch (error) {
    // `fetch` does not accept the method or the host.
    const body = { code: "INVALID_OPTIONS", message: (error as Error).message };
    await send(Response.json(body, { status: 400 }), reply, discardRest(message, chunks));
    return;
  }
  // Closing can be detected only on a listening server, not on one that is handed its sockets.
  const { server } = message.socket as { readonly server?: Server };
  const listeningServer = server?.listening ? server : undefined;
  const answered = await answer(request, own, listeningServer !== undefined);
  const mustCut = listeningServer && isEventStream(answered);
  const stopWatching = mustCut ? cutAtClose(listeningServer, reply) : undefined;
  await send(answered, reply, discardRest(message, chunks));
  stopWatching?.();
}

/** Touches the message only when the first chunk is asked for. */
async function* chunksOf(message: Message): AsyncGenerator<Uint8Array> {
  yield* message;
}

/**
 * Discards the unread rest of the request body, so that the connection can be reused, or cuts the
 * connection if that rest is too large. `undefined` if the whole body has arrived.
 */
function discardRest(message: Message, chunks: Chunks): Promise<void> | undefined {
  const { complete, readableEnded, method, socket } = message;
  if (complete || readableEnded || method === "GET" || method === "HEAD") return undefined;
  return discardBody(chunks, systemClock).then((hasEnded) => {
    if (!hasEnded) socket.destroy();
  });
}

function isEventStream({ headers }: Response): boolean {
  return headers.get("content-type")?.startsWith("text/event-stream") === true;
}

/** Unwraps a framework's request, such as Fastify's, to the one of Node's own server. */
export function innerMessage(own: NodeRequest): Message {
  return "raw" in own ? own.raw : own;
}

/** The host that a request names. HTTP/2 has another header for it. */
export function hostNamed({ headers }: Message): string | undefined {
  return headers.host ?? (headers[":authority"] as string | undefined);
}

function webRequestOf(
  own: NodeRequest,
  parsed: unknown,
  chunks: Chunks,
  signal: AbortSignal,
): Request {
  const message: Message & Additions = innerMessage(own);
  const { method = "GET", headers, originalUrl, url = "/" } = message;
  const isSecure = "encrypted" in message.socket && message.socket.encrypted === true;
  const host = hostNamed(message);
  const address = `${isSecure ? "https" : "http"}://${host ?? "localhost"}`;
  const target = URL.canParse(originalUrl ?? url, address) ? (originalUrl ?? url) : "/";
  const pairs = Object.entries({ ...headers, host }).flatMap(([name, value]) =>
    value === undefined || name.startsWith(":")
      ? []
      : [[name, [value].flat().join(", ")] as [string, string]],
  );
  const init = { method, headers: new Headers(pairs), signal };
  if (method === "GET" || method === "HEAD") return new Request(new URL(target, address), init);
  const body = bodyOf(own, parsed, chunks, init.headers);
  return new Request(new URL(target, address), { ...init, body, duplex: "half" } as RequestInit);
}

/** The request's body: a stream if it is still unread, or else rebuilt from the parsed value. */
function bodyOf(own: NodeRequest, parsed: unknown, chunks: Chunks, headers: Headers): unknown {
  const message = innerMessage(own);
  // A parser that found no bytes has ended the stream, and may have made up `{}`.
  if (!message.readableDidRead) return message.readableEnded ? null : streamOf(chunks);
  try {
    return restoreBody(parsed, (own as Additions).rawBody, headers, "raw" in own);
  } catch (error) {
    // The route that reads the body refuses it, in its own format and with its own headers.
    return new ReadableStream({ start: (stream) => stream.error(error) });
  }
}

/** Unlike `Readable.toWeb`, it reads only on demand, and leaves the message intact if cancelled. */
function streamOf(chunks: Chunks): ReadableStream<Uint8Array> {
  const pull = async (stream: ReadableStreamDefaultController<Uint8Array>) => {
    const { done, value } = await chunks.next();
    if (done) stream.close();
    else stream.enqueue(value);
  };
  return new ReadableStream({ pull }, { highWaterMark: 0 });
}

/**
 * Sends an answer or a stream; stops when the reader disconnects. `upload` resolves when a client
 * that is still sending its request has finished.
 */
async function send(
  answer: Response,
  response: ServerResponse,
  upload?: Promise<void>,
): Promise<void> {
  const cookies = answer.headers.getSetCookie();
  const headers = Object.fromEntries(answer.headers);
  // HTTP/2 has no such header, and Node warns about it.
  if ("stream" in response) delete headers.connection;
  // Middleware may have named the request headers on which its own response headers depend.
  if (headers.vary) headers.vary = [response.getHeader("vary") ?? [], headers.vary].flat().join();
  const head = { ...headers, ...(cookies[0] && { "set-cookie": cookies }) };
  if (upload && answer.body && !isEventStream(answer) && !("stream" in response)) {
    // `end` may close the connection, and a client that is still uploading would lose the answer.
    // With a Content-Length, the client has the whole answer before `end`.
    const bytes = Buffer.from(await answer.arrayBuffer().catch(() => new ArrayBuffer(0)));
    response.writeHead(answer.status, { ...head, "content-length": bytes.length });
    response.write(bytes);
    await upload;
    response.end();
    return;
  }
  response.writeHead(answer.status, head);
  if (!answer.body) {
    response.end();
    return;
  }
  response.flushHeaders();
  // A reader that disconnects early is no error.
  await pipeline(Readable.fromWeb(answer.body as never), response).catch(() => {});
}

/** Node has no event for a call of `close`, so each server with streams is polled. */
const POLL_MS = 500;

const streamsOf = new WeakMap<Server, Set<ServerResponse>>();

/**
 * Destroys the response once the server has stopped listening. Ending it would not be enough: a
 * reader that has stalled never takes the end. Returns a function that cancels this.
 */
function cutAtClose(server: Server, response: ServerResponse): () => void {
  const streams = streamsOf.get(server) ?? watch(server);
  streams.add(response);
  return () => void streams.delete(response);
}

function watch(server: Server): Set<ServerResponse> {
  const streams = new Set<ServerResponse>();
  const poll = () => {
    if (server.listening && streams.size > 0) return void systemClock.after(POLL_MS, poll);
    streamsOf.delete(server);
    for (const response of streams) response.destroy();
  };
  streamsOf.set(server, streams);
  systemClock.after(POLL_MS, poll);
  return streams;
}
