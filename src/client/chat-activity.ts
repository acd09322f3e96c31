/**
 * Holds the browser's state for each `Chat` object of the AI SDK, called the chat's *activity*.
 *
 * The state cannot live in the `DurableChatTransport`, because a React component may create a new
 * transport in each render. So this module keeps a registry in which a new transport finds the
 * existing state. A call from the SDK names only the chat's id, which two `Chat`s may share, so the
 * right state is recognized by the identity of the message objects in the call.
 *
 * A *turn* is the task that answers one user message. A *view* (`TurnView`) streams one turn to the
 * SDK. A *follower* (`ChatFollower`) reloads the chat when it changes on the server.
 */

import type { ChatFollower } from "./chat-follower.ts";
import { ShownHistory } from "./chat-history.ts";
import type { ChatHeaders } from "./chat-requests.ts";
import type { ChatChunk } from "./chat-stream.ts";
import type { TurnView } from "./chat-turn.ts";

/** Options of {@link DurableChatTransport}. */
export interface DurableChatOptions {
  /** The address of the server's chat handler, on the page's own origin. */
  readonly api: string;
  /** Headers for the handler's `authorize`, if cookies are not enough. */
  readonly headers?: ChatHeaders | (() => ChatHeaders | Promise<ChatHeaders>);
}

/** The state of one `Chat` of the SDK. */
export interface ChatActivity {
  readonly chatId: string;
  /** The options of the transport that the SDK has called last. */
  options: DurableChatOptions;
  /** The ids of the messages and turns that the user has been shown. */
  readonly shown: ShownHistory;
  /** The SDK's objects for the messages that it has sent. */
  readonly sent: WeakSet<object>;
  /** The requests and views that are in progress. */
  readonly busy: Set<object>;
  /** Counts the calls of `sendMessages`, so that a reload can notice a send that overtook it. */
  sends: number;
  lastSend?: Promise<unknown>;
  /** The latest view. It keeps reading while its turn waits for an approval or a tool's output. */
  lastView?: TurnView;
  /** The approvals and tool outputs that the server was known to have when that view began. */
  answered?: readonly ChatChunk[];
  /**
   * The error of a request that failed during a turn. Showing the turn again clears the SDK's
   * error, so the view reports this one again at its end.
   */
  refusal?: { readonly turn: string; readonly errorText: string } | undefined;
  /** Why an edit has failed, until the chat has been loaded again. */
  editError?: string | undefined;
  follower?: ChatFollower | undefined;
}

/** The registry keeps at most this many chats that have no follower. */
const UNFOLLOWED_MAX = 100;

/** The registry of activities, the least recently used first. */
const recent = new Set<ChatActivity>();

/** The initial state of a chat. */
export function createActivity(chatId: string, options: DurableChatOptions): ChatActivity {
  const shown = new ShownHistory();
  return { chatId, options, shown, sent: new WeakSet(), busy: new Set(), sends: 0 };
}

/** Registers an activity as the most recently used, so that later transports can find it. */
export function shareActivity(activity: ChatActivity): void {
  recent.delete(activity);
  recent.add(activity);
  const unfollowed = [...recent].filter(({ follower }) => !follower);
  for (const old of unfollowed.slice(0, -UNFOLLOWED_MAX)) recent.delete(old);
}

/** The activities of all chats with this id, the last used first. */
export function activitiesOf(chatId: string): ChatActivity[] {
  return [...recent].filter((activity) => activity.chatId === chatId).reverse();
}

/**
 * Finds the activity of the `Chat` that is sending `messages`. `own` is the activity that the
 * calling transport already has for this id, if any. The order of preference is: `own` if it is
 * followed; a followed chat that contains the last message; `own`; an unfollowed chat that has sent
 * one of the messages, or was shown a tool call of the last message.
 */
export function senderOf(
  chatId: string,
  { api }: DurableChatOptions,
  messages: readonly { readonly parts: readonly object[] }[],
  own: ChatActivity | undefined,
): ChatActivity | undefined {
  const last = messages.at(-1);
  if (own?.follower || !last) return own;
  const all = activitiesOf(chatId).filter(({ options }) => pathOf(options.api) === pathOf(api));
  const unfollowed = all.filter(({ follower }) => !follower);
  return (
    all.find(({ follower }) => follower?.shows(last)) ??
    own ??
    unfollowed.find(({ sent }) => messages.some((message) => sent.has(message))) ??
    // A chat that has only resumed its turn has sent nothing yet.
    unfollowed.find(({ lastView }) => lastView?.calls.isAnyIn(last.parts))
  );
}

/** The address without its query, which a component may change from one render to the next. */
function pathOf(api: string): string | undefined {
  return api.split("?")[0];
}
