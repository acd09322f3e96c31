/** A chat handler on a loopback port, with a worker, and tabs that are the SDK's own `Chat`. */
import { once } from "node:events";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import * as ai from "ai";
import express from "express";
import { DurableChatTransport } from "../../../src/client/index.ts";
import { type ChatHandlerOptions, createChatHandler } from "../../../src/dashboard/index.ts";
import { createApp, defineTask, type TaskContext, type TaskHandle } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import { ROOT } from "../../repo/tidy/files.ts";

export const SECRET = "a secret of at least 32 characters";

/** What a test's turn does. */
export type Answer = (
  ctx: TaskContext,
  turn: { messages: ai.UIMessage[]; save(message: ai.UIMessage): void },
) => Promise<unknown>;

interface Setup {
  /** By default, a tab is the chat of `@ai-sdk/react`. */
  readonly createChat?: CreateChat;
  readonly store?: Store;
  readonly handler?: Partial<ChatHandlerOptions>;
  readonly parser?: express.RequestHandler | undefined;
  /** Runs around the `delay` of each turn. */
  readonly around?: (delay: () => Promise<TaskHandle<void>>, index: number) => Promise<unknown>;
}

type Chat = ai.AbstractChat<ai.UIMessage>;
type CreateChat = (init: ai.ChatInit<ai.UIMessage>) => Chat;

/** The class behind `useChat`. */
async function loadChat(): Promise<CreateChat> {
  const { resolve } = createRequire(join(ROOT, "test/repo/demo/packages/package.json"));
  const { Chat } = await import(pathToFileURL(resolve("@ai-sdk/react")).href);
  return (init) => new Chat(init);
}

/** The SDK's chat, with plain fields in place of a framework's state. */
export function createPlainChat(init: ai.ChatInit<ai.UIMessage>): ai.AbstractChat<ai.UIMessage> {
  const state: ai.ChatState<ai.UIMessage> = {
    status: "ready",
    error: undefined,
    messages: [],
    pushMessage: (message) => state.messages.push(message),
    popMessage: () => state.messages.pop(),
    replaceMessage: (index, message) => state.messages.splice(index, 1, message),
    snapshot: (value) => structuredClone(value),
  };
  return Reflect.construct(ai.AbstractChat, [{ ...init, state }]);
}

function tabOf(createChat: CreateChat, transport: DurableChatTransport) {
  const errors: string[] = [];
  const sendAutomaticallyWhen = ai.lastAssistantMessageIsCompleteWithApprovalResponses;
  const onError = ({ message }: Error) => void errors.push(message);
  const chat = createChat({ id: "c", transport, sendAutomaticallyWhen, onError });
  return Object.assign(chat, {
    errors,
    cancel: () => transport.stop(chat.id),
    /** One text for each message. A step's start is "|". */
    screen: () => chat.messages.map(({ parts }) => parts.map(textOf).join("")),
    approvals: () =>
      (chat.lastMessage?.parts ?? []).flatMap((part) =>
        ai.isToolUIPart(part) && part.state === "approval-requested" ? part.approval.id : [],
      ),
  });
}

function textOf(part: ai.UIMessage["parts"][number]): string {
  if (ai.isToolUIPart(part)) return `[${part.output ?? part.state}]`;
  return part.type === "text" ? part.text : "|";
}

/** Serves chats whose owner is the header `x-user`. */
export async function serveChat(answer: Answer, setup: Setup = {}) {
  const { handler, parser, around = (delay) => delay() } = setup;
  const rows: { owner: string; question: ai.UIMessage; answer?: ai.UIMessage | undefined }[] = [];
  const messagesOf = (owner: string, before = rows.length) =>
    rows
      .slice(0, before)
      .flatMap((row) => (row.owner === owner ? [row.question, row.answer ?? []].flat() : []));
  const turn = defineTask({
    name: "turn",
    async run(index: number, ctx) {
      const row = rows[index] as (typeof rows)[number];
      const save = (message: ai.UIMessage) => void Object.assign(row, { answer: message });
      await answer(ctx, { messages: [...messagesOf(row.owner, index), row.question], save });
    },
  });
  const app = await createApp({ store: setup.store ?? "memory:", tasks: [turn] });
  let worker = app.createWorker({ drain: 0 });
  await worker.start();
  const chats = createChatHandler(app, {
    secret: SECRET,
    authorize: (request) => request.headers.get("x-user") ?? false,
    history: async ({ owner }) => messagesOf(owner),
    async start({ chat: { owner }, message, options, regenerate }) {
      const at = rows.findIndex((row) => row.owner === owner && row.question.id === message.id);
      const index = at < 0 ? rows.push({ owner, question: message }) - 1 : at;
      if (regenerate) rows[index] = { owner, question: message };
      await around(() => turn.delay(index, options), index);
    },
    ...handler,
  });
  const createChat = setup.createChat ?? (await loadChat());
  const site = express();
  const server = site.use("/chat", parser ?? [], chats.node).listen(0, "127.0.0.1");
  await once(server, "listening");
  const api = `http://127.0.0.1:${(server.address() as AddressInfo).port}/chat`;
  const ends: (() => unknown)[] = [];
  return {
    ...{ app, api, chats, rows },
    /** Cuts off the running turns, which another worker continues. */
    async replaceWorker() {
      await worker.stop();
      worker = app.createWorker({ drain: 0 });
      await worker.start();
    },
    turns: async () => (await app.tasks.list({ name: "turn" })).items,
    open({ user = "ada", follows = true } = {}) {
      const transport = new DurableChatTransport({ api, headers: { "x-user": user } });
      const tab = tabOf(createChat, transport);
      // As React's StrictMode does.
      if (follows) transport.follow(tab)();
      ends.push(follows ? transport.follow(tab) : () => {}, tab.stop);
      return tab;
    },
    async [Symbol.asyncDispose]() {
      for (const end of ends) await end();
      server.close().closeAllConnections();
      await app.close();
    },
  };
}
