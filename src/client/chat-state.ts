/**
 * Holds the browser's state for each `Chat` object of the AI SDK.
 *
 * The state cannot live in the `DurableChatTransport`, because a React component may create a new
 * transport in each render. So this module keeps a registry in which a new transport finds the
 * existing state. A call from the SDK names only the chat's id, which two `Chat`s may share, so the
 * right state is recognized by the identity of the message objects in the call.
 */

import type { ChatFollower } from "./chat-follower.ts";
import { ShownHistory } from "./chat-history.ts";
import type { ChatHeaders } from "./chat-requests.ts";
import type { ChatChunk } from "./chat-stream.ts";
import type { TurnReader } from "./chat-turn.ts";

/** Options of {@link DurableChatTransport}. */
export interface DurableChatOptions {
  /** The address of the server's chat handler, on the page's own origin. */
  readonly api: string;
  /** Headers for the handler's `authorize`, if cookies are not enough. */
  readonly headers?: ChatHeaders | (() => ChatHeaders | Promise<ChatHeaders>) | undefined;
}

/** The state of one `Chat` of the SDK. A *turn* is the task that replies to one user message. */
export interface ClientState {
  readonly chatId: string;
  /** The options of the transport that the SDK has called last. */
  options: DurableChatOptions;
  readonly history: ShownHistory;
  /** Set from `transport.follow(chat)` until that is stopped. */
  follower?: ChatFollower | undefined;
  /** One marker for each request or reader in progress. The follower reloads only without any. */
  readonly busyMarkers: Set<object>;

  // Each call of `sendMessages` updates these three. The count lets a reload notice a send.
  readonly sentMessages: WeakSet<object>;
  sendCount: number;
  lastSend?: Promise<unknown>;

  // Each new reader of a turn replaces these two.
  lastReader?: TurnReader;
  /** The approvals and tool outputs that the server was known to have when that reader began. */
  serverAnswers?: readonly ChatChunk[];

  // A failed request sets these two, and the next send clears them.
  /** Showing a running turn again clears the SDK's error, so its reader repeats this at the end. */
  errorToRepeat?: { readonly turn: string; readonly errorText: string } | undefined;
  /** Why an edit has failed, until the chat has been loaded again. */
  editError?: string | undefined;
}

/** The registry keeps at most this many chats that have no follower. */
const UNFOLLOWED_MAX = 100;

/** The registry, the least recently used first. */
const recent = new Set<ClientState>();

/** The initial state of a chat. */
export function createClientState(chatId: string, options: DurableChatOptions): ClientState {
  const [history, sentMessages] = [new ShownHistory(), new WeakSet()];
  return { chatId, options, history, sentMessages, busyMarkers: new Set(), sendCount: 0 };
}

/** Registers a state as the most recently used, so that later transports can find it. */
export function registerState(state: ClientState): void {
  recent.delete(state);
  recent.add(state);
  const unfollowed = [...recent].filter(({ follower }) => !follower);
  for (const old of unfollowed.slice(0, -UNFOLLOWED_MAX)) recent.delete(old);
}

/** The states of all chats with this id, the last used first. */
export function statesOfChat(chatId: string): ClientState[] {
  return [...recent].filter((state) => state.chatId === chatId).reverse();
}

/**
 * Finds the state of the `Chat` that is sending `messages`. `ofTransport` is the state that the
 * calling transport already has for this id, if any.
 */
export function stateOfSender(
  chatId: string,
  { api }: DurableChatOptions,
  messages: readonly { readonly parts: readonly object[] }[],
  ofTransport: ClientState | undefined,
): ClientState | undefined {
  const last = messages.at(-1);
  if (ofTransport?.follower || !last) return ofTransport;
  const all = statesOfChat(chatId).filter(({ options }) => pathOf(options.api) === pathOf(api));
  const unfollowed = all.filter(({ follower }) => !follower);
  return (
    all.find(({ follower }) => follower?.hasMessage(last)) ??
    ofTransport ??
    unfollowed.find(({ sentMessages }) => messages.some((message) => sentMessages.has(message))) ??
    // A chat that has only resumed its turn has sent nothing yet.
    unfollowed.find(({ lastReader }) => lastReader?.calls.isAnyIn(last.parts))
  );
}

/** The address without its query, which a component may change from one render to the next. */
function pathOf(api: string): string | undefined {
  return api.split("?")[0];
}
