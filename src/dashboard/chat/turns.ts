/**
 * Names, reads and cancels the turns of a chat, for the chat handler. A turn is the task that
 * answers one message. All turns of a chat have the chat's tag, by which they are listed, and the
 * same `unique` key, so that a new turn replaces a running one. The messages themselves are in the
 * application's database.
 */

import type { App } from "../../app/app.ts";
import { isEtaskError } from "../../base/errors.ts";
import { digestOf } from "../../base/values/digest.ts";
import type { OpenedChat } from "../../client/chat-requests.ts";
import type { TaskView } from "../../index.ts";
import { isFinal } from "../../task/records/state.ts";
import { writtenChunks } from "../feed/approval.ts";
import { answeredCalls } from "./outputs.ts";

/** One chat. Two owners may use the same id. */
export interface ChatKey {
  /** What `authorize` has returned. */
  readonly owner: string;
  readonly id: string;
}

/** The options of `delay` that make a task a turn of its chat. */
export interface TurnOptions {
  readonly id: string;
  readonly tags: string[];
  readonly unique: { readonly key: string; readonly replace: true | "always" };
}

/** A stored `UIMessage`. */
export type Stored = OpenedChat["messages"][number];

/** A chat's last turns, newest first, and its messages, oldest first. */
export interface ChatState {
  readonly turns: readonly TaskView[];
  readonly messages: readonly Stored[];
}

/** How many turns are read. Only the newest runs, but those it replaced may still be stopping. */
const RECENT_TURNS = 3;

/** The tag of a chat's turns. It is a hash, because anyone who holds a token can read its tag. */
export function tagOf({ owner, id }: ChatKey): string {
  return `chat:${digestOf([owner, id])}`;
}

/**
 * The enqueue options of a turn. The same arguments always give the same task id, so a repeated
 * send starts nothing. `again` identifies a regeneration, which gets an id of its own.
 */
export function turnOptions(chat: ChatKey, messageId: string, again?: unknown): TurnOptions {
  const tag = tagOf(chat);
  const id = `turn-${digestOf([tag, messageId])}${again ? `-${digestOf(again)}` : ""}`;
  return { id, tags: [tag], unique: { key: tag, replace: "always" } };
}

/** Whether the turn `id` answers this message. */
export function isTurnOf(chat: ChatKey, messageId: string, id: string): boolean {
  return id.startsWith(turnOptions(chat, messageId).id);
}

/** Reads the turns first, so that a turn that has ended has its answer among the messages. */
export async function readChat(
  app: App,
  chat: ChatKey,
  history: () => Promise<readonly Stored[]>,
): Promise<ChatState> {
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT_TURNS });
  return { turns: items, messages: await history() };
}

/** The ids of the assistant messages that a turn has started to write to its stream. */
export async function answerIds(app: App, id: string): Promise<unknown[]> {
  const chunks = (await writtenChunks(app, id).catch(ignoreNotFound)) ?? [];
  return chunks.filter(({ type }) => type === "start").map(({ messageId }) => messageId);
}

/**
 * Whether the chat's last message is the question or the answer of the turn `id`. The newest stored
 * turn need not be the last one, because later turns may have been removed.
 */
async function chatEndsWithTurn(app: App, chat: ChatKey, state: ChatState, id: string) {
  const { turns, messages } = state;
  const last = messages.at(-1);
  if (!last) return false;
  if (last.role !== "user") return (await answerIds(app, id)).includes(last.id);
  // compat(data): 0.5.0 made the id of a regenerating turn from that of the turn before it.
  const before = turns[1]?.id ?? "none";
  return isTurnOf(chat, last.id, id) || id === `turn-${digestOf([tagOf(chat), last.id, before])}`;
}

/**
 * The turn to show when a chat is opened: the unfinished one, or else the newest. A turn that did
 * not succeed is omitted if the chat has moved on. `answered` lists the approvals and tool results
 * that an unfinished turn already has.
 */
export async function shownTurn(
  app: App,
  chat: ChatKey,
  now: ChatState,
): Promise<OpenedChat["turn"]> {
  const turn = now.turns.find(({ state }) => !isFinal(state)) ?? now.turns[0];
  if (!turn) return undefined;
  const { id, state } = turn;
  const ended = isFinal(state);
  if (ended && state !== "succeeded" && !(await chatEndsWithTurn(app, chat, now, id)))
    return undefined;
  const chunks = ended ? [] : ((await writtenChunks(app, id).catch(ignoreNotFound)) ?? []);
  const approvals = chunks.filter(({ type }) => type === "tool-approval-response");
  const answered = [...approvals, ...(await answeredCalls(app, id, chunks))];
  return { id, ended, failed: state === "failed" || state === "expired", answered };
}

/** Cancels the turns that have not ended. */
export async function cancelTurns(app: App, chat: ChatKey): Promise<void> {
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT_TURNS });
  for (const { id } of items.filter(({ state }) => !isFinal(state))) {
    await app.tasks.cancel(id, { by: "chat" }).catch(ignoreNotFound);
  }
}

function ignoreNotFound(error: unknown): undefined {
  if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
}
