/** A turn is the task that answers one message of a chat. All turns of a chat have its tag. */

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

/** Only the newest turn runs, but those that it has replaced may still be stopping. */
const RECENT = 3;

/** The tag of a chat's turns. A token shows its tag, so it names neither owner nor chat. */
export function tagOf({ owner, id }: ChatKey): string {
  return `chat:${digestOf([owner, id])}`;
}

/**
 * The same arguments always give the same task, so a repeated send starts nothing. `again` tells
 * the later turns of a message apart.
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
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT });
  return { turns: items, messages: await history() };
}

/** The ids of the assistant's messages that a turn has begun. */
export async function answerIds(app: App, id: string): Promise<unknown[]> {
  const chunks = (await writtenChunks(app, id).catch(unlessRemoved)) ?? [];
  return chunks.filter(({ type }) => type === "start").map(({ messageId }) => messageId);
}

/** Whether the chat ends with this turn's question or answer. Later turns may have been removed. */
async function endsWith(app: App, chat: ChatKey, { turns, messages }: ChatState, id: string) {
  const last = messages.at(-1);
  if (!last) return false;
  if (last.role !== "user") return (await answerIds(app, id)).includes(last.id);
  // compat(data): 0.5.0 made the id of a regenerating turn from that of the turn before it.
  const before = turns[1]?.id ?? "none";
  return isTurnOf(chat, last.id, id) || id === `turn-${digestOf([tagOf(chat), last.id, before])}`;
}

/** The turn that a page should show. */
export async function shownTurn(
  app: App,
  chat: ChatKey,
  now: ChatState,
): Promise<OpenedChat["turn"]> {
  const turn = now.turns.find(({ state }) => !isFinal(state)) ?? now.turns[0];
  if (!turn) return undefined;
  const { id, state } = turn;
  const ended = isFinal(state);
  if (ended && state !== "succeeded" && !(await endsWith(app, chat, now, id))) return undefined;
  const chunks = ended ? [] : ((await writtenChunks(app, id).catch(unlessRemoved)) ?? []);
  const approvals = chunks.filter(({ type }) => type === "tool-approval-response");
  const answered = [...approvals, ...(await answeredCalls(app, id, chunks))];
  return { id, ended, failed: state === "failed" || state === "expired", answered };
}

/** Cancels the turns that have not ended. */
export async function cancelTurns(app: App, chat: ChatKey): Promise<void> {
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT });
  for (const { id } of items.filter(({ state }) => !isFinal(state))) {
    await app.tasks.cancel(id, { by: "chat" }).catch(unlessRemoved);
  }
}

function unlessRemoved(error: unknown): undefined {
  if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
}
