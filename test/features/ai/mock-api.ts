/** A local server that speaks the APIs of OpenAI (chat and responses) and Anthropic. */
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { type Answer, FORMATS } from "./mock-formats.ts";

export type Api = keyof typeof FORMATS;

/** What the server does with one request. */
export interface Reply {
  /** Sent word by word. */
  readonly text?: string;
  readonly tools?: readonly { name: string; input?: unknown; id?: string }[];
  /** Sent in place of the text and the tool calls. */
  readonly events?: readonly object[];
  readonly finish?: "length" | "content-filter";
  /** Tokens of the prompt and of the answer. Default 10 and 5; `false` reports none. */
  readonly usage?: readonly [number, number] | false;
  /** Rejects the request. */
  readonly status?: number;
  /** The text of its error. */
  readonly message?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * What follows the text and the tool calls in place of the end: the response ends, its
   * connection breaks, an error event comes, or nothing ever does.
   */
  readonly fault?: "cut" | "reset" | "error" | "stall";
  /** Awaited before the end or the fault. */
  readonly hold?: Promise<unknown>;
}

export interface MockRequest {
  readonly api: Api;
  /** Its number, from 0. */
  readonly index: number;
  /** The body as JSON text. */
  readonly text: string;
  readonly body: { readonly model: string; readonly stream?: boolean };
}

/** The replies in order, or a function that chooses one. */
export type Script = readonly Reply[] | ((request: MockRequest) => Reply | Promise<Reply>);

/** Starts the server. Give its `url` to a provider as `baseURL`. */
export async function startMockApi(script: Script) {
  const requests: MockRequest[] = [];
  const server = createServer(async (incoming, response) => {
    const body = (await json(incoming).catch(() => {})) as MockRequest["body"] | undefined;
    if (!body) return;
    const path = incoming.url?.split("/").at(-1);
    const api = path === "messages" ? "anthropic" : path === "responses" ? path : "chat";
    const request = { api, index: requests.length, text: JSON.stringify(body), body } as const;
    requests.push(request);
    const reply = typeof script === "function" ? await script(request) : script[request.index];
    await send(response, request, reply ?? { status: 418 });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`,
    requests,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await once(server.close(), "close");
    },
  };
}

async function send(response: ServerResponse, request: MockRequest, reply: Reply): Promise<void> {
  const { status = 200, fault } = reply;
  const streams = status === 200 && request.body.stream;
  const type = streams ? "text/event-stream" : "application/json";
  response.writeHead(status, { "content-type": type, ...reply.headers });
  if (status !== 200) {
    const error = { type: "mock_error", message: reply.message ?? `The mock answers ${status}.` };
    return void response.end(JSON.stringify({ type: "error", error }));
  }
  const format = FORMATS[request.api];
  const answer = answerOf(reply, request.index);
  const write = (text: string) => new Promise((done) => response.write(text, done));
  const events = (list: readonly object[]) =>
    write(list.map((event) => `data: ${JSON.stringify(event)}\n\n`).join(""));
  if (streams) await events(reply.events ?? format.start(answer));
  else await write(JSON.stringify(format.whole(answer)).slice(0, fault && 40));
  await reply.hold;
  if (fault === "stall") return;
  if (fault === "reset") return void response.destroy();
  if (streams && fault !== "cut") await events(fault ? [format.error] : format.end(answer));
  response.end();
}

function answerOf(
  { text = "", tools = [], finish, usage = [10, 5] }: Reply,
  index: number,
): Answer {
  return {
    id: `answer_${index}`,
    text,
    words: text.match(/\s*\S+\s*/g) ?? [],
    calls: tools.map(({ name, input = {}, id }, at) => ({
      id: id ?? `call_${index}_${at}`,
      name,
      input: JSON.stringify(input),
    })),
    finish: finish ?? (tools.length > 0 ? "tools" : "stop"),
    usage: usage || undefined,
  };
}
