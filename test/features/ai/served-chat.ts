/** A chat handler on a loopback port, with a worker, and tabs that are the SDK's own `Chat`. */
import { once } from "node:events";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import * as ai from "ai";
import express from "express";
import { DurableChatTransport, type ListedTask } from "../../../src/client/index.ts";
import {
  type ChatHandlerOptions,
  createChatHandler,
  type NewTurn,
} from "../../../src/dashboard/index.ts";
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
  readonly Transport?: typeof DurableChatTransport;
  readonly createHandler?: typeof createChatHandler;
  readonly store?: Store;
  readonly handler?: Partial<ChatHandlerOptions>;
  readonly parser?: express.RequestHandler | undefined;
  readonly beforeStart?: (turn: NewTurn) => unknown;
  /** Runs around the `delay` of each turn. */
  readonly around?: (delay: () => Promise<TaskHandle<void>>, index: number) => Promise<unknown>;
}

type Chat = ai.AbstractChat<ai.UIMessage>;
type Init = ai.ChatInit<ai.UIMessage>;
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

function tabOf(createChat: CreateChat, newest: () => DurableChatTransport, init: Init) {
  // As `useChat` does.
  const transport: ai.ChatTransport<ai.UIMessage> = {
    resumeStreamIsReplay: newest().resumeStreamIsReplay,
    sendMessages: (call) => newest().sendMessages(call),
    reconnectToStream: (call) => newest().reconnectToStream(call),
  };
  const errors: string[] = [];
  const sendAutomaticallyWhen = ai.lastAssistantMessageIsCompleteWithApprovalResponses;
  const onError = ({ message }: Error) => void errors.push(message);
  const chat = createChat({ id: "c", transport, sendAutomaticallyWhen, onError, ...init });
  return Object.assign(chat, {
    errors,
    /** What `onTurn` has got. */
    turnsSeen: [] as (ListedTask | undefined)[],
    cancel: () => newest().stop(chat.id),
    /** One text for each message. A step's start is "|". */
    screen: () => chat.messages.map(({ parts }) => parts.map(textOf).join("")),
    approvals: () =>
      (chat.lastMessage?.parts ?? []).flatMap((part) =>
        ai.isToolUIPart(part) && part.state === "approval-requested" ? part.approval.id : [],
      ),
  });
}

/** What `useChat` returns in its first render. */
function firstRenderOf(chat: Chat) {
  type Messages = ai.UIMessage[];
  const { id, resumeStream, clearError } = chat;
  const setMessages = (next: Messages | ((now: Messages) => Messages)) => {
    chat.messages = [...(typeof next === "function" ? next(chat.messages) : next)];
  };
  return { id, messages: [], setMessages, resumeStream, clearError };
}

function textOf(part: ai.UIMessage["parts"][number]): string {
  if (ai.isToolUIPart(part)) return `[${part.output ?? part.state}]`;
  return part.type === "text" ? part.text : "|";
}

interface Row {
  readonly owner: string;
  readonly task: string;
  readonly question: ai.UIMessage;
  answer?: ai.UIMessage | undefined;
}

/** As docs/guides/assistant.md says. Returns the index of the message's row. */
function store(rows: Row[], { chat: { owner }, message, options, regenerate }: NewTurn): number {
  const row = { owner, task: options.id, question: message };
  const at = rows.findIndex((each) => each.owner === owner && each.question.id === message.id);
  if (at < 0) return rows.push(row) - 1;
  if (regenerate && rows[at]?.task !== row.task) {
    rows.push(row, ...rows.splice(at).filter((each) => each.owner !== owner));
  }
  return at;
}

/** Serves chats whose owner is the header `x-user`. */
export async function serveChat(answer: Answer, setup: Setup = {}) {
  const { handler, parser, around = (delay) => delay() } = setup;
  const { Transport = DurableChatTransport, createHandler = createChatHandler } = setup;
  const rows: Row[] = [];
  const messagesOf = (owner: string, before = rows.length) =>
    rows
      .slice(0, before)
      .flatMap((row) => (row.owner === owner ? [row.question, row.answer ?? []].flat() : []));
  const turn = defineTask({
    name: "turn",
    async run(_: undefined, ctx) {
      const index = rows.findIndex(({ task }) => task === ctx.id);
      const row = rows[index];
      const save = (message: ai.UIMessage) => void Object.assign(row ?? {}, { answer: message });
      const messages = row ? [...messagesOf(row.owner, index), row.question] : [];
      await answer(ctx, { messages, save });
    },
  });
  const app = await createApp({ store: setup.store ?? "memory:", tasks: [turn] });
  let worker = app.createWorker({ drain: 0 });
  await worker.start();
  const chats = createHandler(app, {
    secret: SECRET,
    authorize: (request) => request.headers.get("x-user") ?? false,
    history: async ({ owner }) => messagesOf(owner),
    async start(given) {
      await setup.beforeStart?.(given);
      const index = store(rows, given);
      await around(() => turn.delay(undefined, given.options), index);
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
    /** With `inline`, each call goes to a new transport. */
    open({ user = "ada", follows = true, inline = false, init = {} as Init } = {}) {
      const create = () => new Transport({ api, headers: { "x-user": user } });
      const transport = create();
      const tab = tabOf(createChat, inline ? create : () => transport, init);
      const followed = inline ? firstRenderOf(tab) : tab;
      // As React's StrictMode does.
      if (follows) transport.follow(followed)();
      const onTurn = (each?: ListedTask) => void tab.turnsSeen.push(each);
      ends.push(follows ? transport.follow(followed, { onTurn }) : () => {}, tab.stop);
      return tab;
    },
    async [Symbol.asyncDispose]() {
      for (const end of ends) await end();
      server.close().closeAllConnections();
      await app.close();
    },
  };
}
