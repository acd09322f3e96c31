/**
 * Handles the chat actions `send` and `edit`: starts the turn (the task that answers a message) for
 * a message that is new, edited, or to be answered again.
 *
 * Under the chat's lock, it reads the stored messages, checks that the request is neither a repeat
 * nor out of date, and calls the application's `start`, which stores the message and enqueues the
 * turn. The turn's id is derived from the request, so a repeated request starts nothing new.
 */

import type { App } from "../../app/app.ts";
import { requireBoolean } from "../../base/values/options.ts";
import { CHAT_CHANGED } from "../../client/chat-sends.ts";
import { FeedRefusal } from "../feed/refusal.ts";
import { type ChatLock, withChatLock } from "./lock.ts";
import { requireChatId, requireUserMessage, type UserMessage } from "./message.ts";
import type { ChatHandlerOptions } from "./options.ts";
import { guarded } from "./refusal.ts";
import {
  type ChatKey,
  isTurnOf,
  readChat,
  type Stored,
  type TurnOptions,
  tagOf,
  turnOptions,
} from "./turns.ts";
import { isUpToDate, isVersion } from "./version.ts";

/** The chat that `authorize` has opened for a request, with the app and the handler's options. */
export interface ChatScene {
  readonly app: App;
  readonly chat: ChatKey;
  readonly options: ChatHandlerOptions<unknown>;
}

/** The body of the actions `send` and `edit`. */
export interface Sent {
  readonly messageId: string;
  readonly message: unknown;
  readonly body: unknown;
  /**
   * Set if the message is to be answered again: the version of the chat that the browser last saw.
   */
  readonly regeneration: string | undefined;
  /** Whether the user has changed the message's content, which then replaces the stored content. */
  readonly isEdited: boolean;
  /** Whether the action is `edit`, which may delete the user's later messages. */
  readonly isEdit: boolean;
}

const NO_EDIT = "A stored message cannot be edited. Send a new message instead.";
const ONLY_LAST = "Only the last answer can be regenerated. Send a new message.";

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function requireSent(action: "send" | "edit", given: unknown): Sent {
  const { message, body, regeneration, isEdited = false } = Object(given);
  const isEdit = action === "edit";
  const isNew = regeneration === undefined && !isEdit;
  return {
    messageId: requireChatId("message.id", Object(message).id),
    message,
    body,
    regeneration: isNew ? undefined : requireChatId("regeneration", regeneration),
    isEdited: isEdit && requireBoolean("isEdited", isEdited),
    isEdit,
  };
}

/** Returns the id of the message's turn. It is safe to repeat. @throws FeedRefusal */
export async function send(scene: ChatScene, sent: Sent): Promise<string> {
  const { app, chat, options: given } = scene;
  const { messageId, regeneration, isEdit } = sent;
  if (isEdit && !given.allowEdits) throw new FeedRefusal(409, sent.isEdited ? NO_EDIT : ONLY_LAST);
  const options = turnOptions(chat, messageId, regeneration && [regeneration, sent.message]);
  return withChatLock(app, tagOf(chat), (lock) => startTurn(scene, sent, options, lock));
}

async function startTurn(scene: ChatScene, sent: Sent, options: TurnOptions, lock: ChatLock) {
  const { app, chat, options: given } = scene;
  const { messageId, regeneration, isEdit, body } = sent;
  if (await app.tasks.get(options.id)) return options.id;
  const state = await readChat(app, chat, () => guarded(() => given.history(chat)));
  const at = state.messages.findIndex(({ id }) => id === messageId);
  const stored = state.messages[at];
  const later = stored ? state.messages.slice(at + 1) : [];
  if (stored && stored.role !== "user") {
    throw new FeedRefusal(409, "Only a user's message can be edited or sent again.");
  }
  if (regeneration === undefined) {
    // The chat has moved on, so this is a late repeat. Its turn may have been removed since.
    if (later.length > 0) return options.id;
    const newest = state.turns[0]?.id;
    if (newest && isTurnOf(chat, messageId, newest)) return newest;
  } else if (isEdit || isVersion(regeneration)) {
    if (!(await isUpToDate(app, state, regeneration, stored))) {
      throw new FeedRefusal(409, CHAT_CHANGED);
    }
  }
  if (!isEdit && later.some(({ role }) => role === "user")) throw new FeedRefusal(409, ONLY_LAST);
  const regenerate = stored !== undefined && regeneration !== undefined;
  const message = await messageOf(scene, sent, regenerate ? stored : undefined);
  await lock.confirm();
  // Do not cancel the previous turn here: `start` may refuse. Enqueuing the new turn replaces it.
  await guarded(() => given.start({ chat, message, options, body, regenerate }));
  return options.id;
}

/**
 * The message to pass to `start`: the stored one if it has `parts` and was not edited, or else the
 * one in the request.
 */
async function messageOf({ chat, options }: ChatScene, sent: Sent, stored: Stored | undefined) {
  if (stored && "parts" in stored && !sent.isEdited) return stored as UserMessage;
  return requireUserMessage(sent.message, (url) => guarded(() => options.allowUrl?.(url, chat)));
}
