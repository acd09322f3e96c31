/** The turns of a chat: the tasks that have its tag. */

import type { App } from "../../app/app.ts";
import { isEtaskError } from "../../base/errors.ts";
import { digestOf } from "../../base/values/digest.ts";
import { isOlderVersion } from "../../base/version.ts";
import type { OpenedChat } from "../../client/chat-requests.ts";
import { CHAT_STREAM } from "../../client/chat-stream.ts";
import type { TaskView } from "../../index.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { isFinal } from "../../task/records/state.ts";
import { approvalChunks, writtenChunks } from "../feed/approval.ts";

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
const END_WAIT_MS = 15_000;
const START_WAIT_MS = 5_000;

/** The tag of a chat's turns. A token shows its tag, so it names neither owner nor chat. */
export function tagOf({ owner, id }: ChatKey): string {
  return `chat:${digestOf([owner, id])}`;
}

/** Whether {@link tagOf} may have made this tag. */
export function isChatTag(tag: string): boolean {
  return /^chat:[\da-f]{32}$/.test(tag);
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

/** In this order, an answer is among the messages unless its turn is reported as running. */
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
  const chunks = ended ? [] : await approvalChunks(app, id).catch(unlessRemoved);
  const answered = chunks?.filter(({ type }) => type === "tool-approval-response") ?? [];
  return { id, ended, failed: state === "failed" || state === "expired", answered };
}

/** Cancels the turns that have not ended. */
export async function cancelTurns(app: App, chat: ChatKey): Promise<void> {
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT });
  for (const { id } of items.filter(({ state }) => !isFinal(state))) {
    await app.tasks.cancel(id, { by: "chat" }).catch(unlessRemoved);
  }
}

/**
 * Calls `start`, which enqueues the turn `id`. Only that stops the turn before it, because `start`
 * may refuse. compat(live, 0.5): a worker of 0.5.0 reads `replace: "always"` as `true`, and fails a
 * turn if the one before succeeds despite its cancel.
 */
export async function startTurn(
  app: App,
  id: string,
  start: () => Promise<unknown>,
): Promise<void> {
  const workers = await readWorkers(app.store);
  const hasOlder = workers.some(({ version }) => isOlderVersion(version, "0.6.0"));
  await start();
  if (hasOlder) await retryIfReplacedTooLate(app, id);
}

/** Such a turn fails without starting, and is retried before its page reads it. */
async function retryIfReplacedTooLate(app: App, id: string): Promise<void> {
  const replaced = (await app.tasks.get(id))?.replaces;
  if (!replaced) return;
  await Promise.allSettled([app.tasks.handle(replaced).settle({ timeout: END_WAIT_MS })]);
  const late = new AbortController();
  const { signal } = late;
  const cancelTimer = app.services.clock.after(START_WAIT_MS, () => late.abort());
  try {
    for await (const _first of app.tasks.stream(id, CHAT_STREAM, { signal })) return;
    if ((await app.tasks.get(id))?.error?.code === "REPLACED_TOO_LATE") await app.tasks.retry(id);
  } catch (error) {
    const isSuperseded = isEtaskError(error) && error.code === "TASK_NOT_UNIQUE";
    if (!signal.aborted && !isSuperseded) unlessRemoved(error);
  } finally {
    cancelTimer();
  }
}

function unlessRemoved(error: unknown): undefined {
  if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
}
