/**
 * The server's half of a chat with the AI SDK's `useChat`. A request that names a chat passes the
 * application's `authorize`; all others have a token, which only reads, and go to a task feed.
 */

import type { App } from "../../app/app.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { appOnUse } from "../../base/process/require-app.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import { withoutHidden } from "../../client/chat-parts.ts";
import type { StartedTurn } from "../../client/chat-requests.ts";
import { CHAT_STREAM } from "../../client/chat-stream.ts";
import type { OwnRequest } from "../access.ts";
import { FeedRefusal, feedRefusalOf, readPageBody } from "../feed/refusal.ts";
import { serveNode } from "../node-adapter.ts";
import { json, openTaskFeed, type TaskFeed, type TaskFeedOptions } from "../task-feed.ts";
import { answerTurn, approvesByChatToken } from "./answers.ts";
import { requireChatId, requireUserMessage, type UserMessage } from "./message.ts";
import {
  type ChatKey,
  cancelTurns,
  newestTurn,
  startTurn,
  type TurnOptions,
  tagOf,
  turnOptions,
} from "./turns.ts";

/** A new message, for `start`. */
export interface NewTurn {
  readonly chat: ChatKey;
  readonly message: UserMessage;
  /** Whether the user wants another answer to the chat's last question. Delete the stored one. */
  readonly regenerate: boolean;
  /** Pass them to `delay`. */
  readonly options: TurnOptions;
  /** The `body` option of `sendMessage`, unchecked. */
  readonly body: unknown;
}

/** What a request does. `open` and `token` only read, and are GETs. The others are POSTs. */
export type ChatAction = "open" | "token" | "send" | "answer" | "stop";

type Owner = string | false | undefined;

/** Options of {@link createChatHandler}. */
export interface ChatHandlerOptions<Own = OwnRequest> extends Omit<TaskFeedOptions, "origins"> {
  /**
   * Returns whose chat a request opens, such as the user's id, or `false` to refuse it. `own` is
   * the request as your server gave it to the handler.
   */
  authorize(request: Request, own: Own, chatId: string, action: ChatAction): Owner | Promise<Owner>;
  /** Returns the chat's stored `UIMessage`s, oldest first. */
  history(chat: ChatKey): Promise<readonly { readonly id: string; readonly role: string }[]>;
  /** Stores the message unless it is stored, and enqueues its turn. It may be called twice. */
  start(turn: NewTurn): Promise<unknown>;
}

/** Answers the requests of `DurableChatTransport`. */
export interface ChatHandler extends Pick<TaskFeed, "node" | "approve"> {
  /** For Hono, Next and others that use `fetch` requests and responses. `authorize` gets `own`. */
  readonly fetch: (request: Request, own?: unknown) => Promise<Response>;
}

interface Scene {
  readonly app: App;
  readonly chat: ChatKey;
  readonly request: Request;
  readonly options: ChatHandlerOptions<unknown>;
  readonly token: string;
}

const RIGHTS = { streams: [CHAT_STREAM], expiresIn: "10m" } as const;
const METHODS: Record<ChatAction, string> = {
  open: "GET",
  token: "GET",
  send: "POST",
  answer: "POST",
  stop: "POST",
};
const NO_READING = "You may not open this chat. Sign in again.";
const NO_WRITING = "You may not do this in this chat.";
const OLD_PAGE = "This page is out of date. Reload it, and answer again.";

/**
 * `app` may be what `createApp` returns: the first request then opens it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function createChatHandler<Own = OwnRequest>(
  app: App | Promise<App>,
  given: ChatHandlerOptions<Own>,
): ChatHandler {
  const appOf = appOnUse("createChatHandler", app);
  const functions = ["authorize", "history", "start"] as const;
  requireKnownKeys("createChatHandler", given, ["secret", "clock", ...functions]);
  for (const name of functions.filter((each) => typeof given[each] !== "function")) {
    throw new InvalidOptionsError(`${name} must be a function; got ${shown(given[name])}.`);
  }
  const options = given as ChatHandlerOptions<unknown>;
  const { secret, clock } = options;
  const { feed, answer: answerFeed } = openTaskFeed(app, { secret, ...(clock && { clock }) });
  const answer = async (request: Request, own: unknown, isWatched: boolean) => {
    const query = new URL(request.url).searchParams;
    if (!query.has("chat")) {
      if (approvesByChatToken(request, secret)) return json(403, { message: OLD_PAGE });
      return answerFeed(request, own, isWatched);
    }
    try {
      const action = requireAction(request, query.get("action") ?? "");
      const id = requireChatId("chat", query.get("chat"));
      const owner = ownerIn(await guarded(async () => options.authorize(request, own, id, action)));
      if (!owner) throw new FeedRefusal(403, request.method === "GET" ? NO_READING : NO_WRITING);
      const chat = { owner, id };
      const token = feed.token({ tag: tagOf(chat) }, RIGHTS);
      const scene = { app: await guarded(appOf), chat, request, options, token };
      return json(200, { token, ...(await act(action, scene)) });
    } catch (error) {
      const refusal = feedRefusalOf(error);
      if (!refusal) publish("etask:loop:failed", { loop: "chat handler", error });
      const message = refusal?.message ?? "The chat is unavailable now. Try again later.";
      return json(refusal?.status ?? 503, { message });
    }
  };
  return {
    approve: feed.approve,
    fetch: (request, own) => answer(request, own, false),
    node: (message, response, body) => serveNode(answer, message, response, body),
  };
}

/** `authorize` may rely on cookies, which a browser also sends for another site's page. */
function requireAction({ method, headers }: Request, name: string): ChatAction {
  if (!Object.hasOwn(METHODS, name)) {
    throw new FeedRefusal(400, `A chat has no action ${shown(name)}.`);
  }
  const action = name as ChatAction;
  const expected = METHODS[action];
  if (method !== expected) throw new FeedRefusal(405, `Use ${expected} for ${action}.`);
  if (["cross-site", "same-site"].includes(headers.get("sec-fetch-site") ?? "")) {
    throw new FeedRefusal(403, "Only pages of this origin may use its chats.");
  }
  if (method === "POST" && !/^application\/json\s*(;|$)/i.test(headers.get("content-type") ?? "")) {
    throw new FeedRefusal(415, "The Content-Type must be application/json.");
  }
  return action;
}

function ownerIn(owner: unknown): string | undefined {
  if (typeof owner === "string" || !owner) return (owner || undefined) as string | undefined;
  throw new TypeError(`authorize must return the owner as a text, or false; got ${shown(owner)}.`);
}

/** The application's errors are for its log, even those that look like a fault of the request. */
async function guarded<Result>(call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (error) {
    throw feedRefusalOf(error) ? new Error(String(error), { cause: error }) : error;
  }
}

async function act(action: ChatAction, scene: Scene): Promise<object> {
  const { app, chat, options } = scene;
  if (action === "send") return send(scene);
  if (action === "answer") await answerTurn(app, chat, await readPageBody(scene.request));
  if (action === "stop") await cancelTurns(app, chat);
  if (action !== "open") return {};
  // In this order, an answer is in the history unless its turn is reported as running.
  const turn = await newestTurn(app, chat);
  const messages = await guarded(() => options.history(chat));
  return { turn, messages: messages.map(withoutHidden) };
}

async function send({ app, chat, request, options: given, token }: Scene): Promise<StartedTurn> {
  const { message: sent, body, regeneration } = Object(await readPageBody(request));
  const message = requireUserMessage(sent);
  const tries = regeneration === undefined ? [] : [requireChatId("regeneration", regeneration)];
  const options = turnOptions(chat, [message.id, ...tries]);
  const { id } = options;
  if (await app.tasks.get(id)) return { id, token };
  const history = await guarded(() => given.history(chat));
  const at = history.findIndex((each) => each.id === message.id);
  const later = at < 0 ? [] : history.slice(at + 1);
  const regenerate = at >= 0 && tries.length > 0;
  // The task of an answered message may have been removed.
  if (!regenerate && later.length > 0) return { id, token };
  if (later.some(({ role }) => role === "user")) {
    throw new FeedRefusal(409, "Only the last answer can be regenerated. Send a new message.");
  }
  const start = () => guarded(() => given.start({ chat, message, options, body, regenerate }));
  await startTurn(app, chat, id, start);
  return { id, token };
}
