/**
 * Keeps the state of each SDK `Chat` outside of the transports, because a component may create a
 * new transport in each render. A call from the SDK names only the chat's id, which two `Chat`s may
 * share, so a new transport finds the right state by the message objects in the call.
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

/** The state of one `Chat`. A "view" is a `TurnView`, which streams one turn to the page. */
export interface ChatActivity {
  readonly chatId: string;
  /** The options of the transport that the SDK has called last. */
  options: DurableChatOptions;
  readonly shown: ShownHistory;
  /** The SDK's objects for the messages that it has sent. */
  readonly sent: WeakSet<object>;
  /** The requests and views that are in progress. */
  readonly busy: Set<object>;
  sends: number;
  lastSend?: Promise<unknown>;
  /** The last view. It still reads while it waits for the page's answers. */
  lastView?: TurnView;
  /** The answers that the last view knew the server to have. */
  answered?: readonly ChatChunk[];
  /** Why the last request failed, if a turn was in progress. Showing that turn clears the error. */
  refusal?: { readonly turn: string; readonly errorText: string } | undefined;
  /** Why an edit has failed, until the chat has been loaded again. */
  editError?: string | undefined;
  follower?: ChatFollower | undefined;
}

const UNFOLLOWED_MAX = 100;

/** In the order of their last use. */
const recent = new Set<ChatActivity>();

/** The initial state of a chat. */
export function createActivity(chatId: string, options: DurableChatOptions): ChatActivity {
  const shown = new ShownHistory();
  return { chatId, options, shown, sent: new WeakSet(), busy: new Set(), sends: 0 };
}

/** Lets later transports find the activity. */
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

/** The activity of the `Chat` that sends these messages. `own` is the one that a transport has. */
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

/** A component may put its state into the query. */
function pathOf(api: string): string | undefined {
  return api.split("?")[0];
}
