/** The turns of a chat: the tasks that have its tag. */

import type { App } from "../../app/app.ts";
import { isEtaskError } from "../../base/errors.ts";
import { digestOf } from "../../base/values/digest.ts";
import { isOlderVersion } from "../../base/version.ts";
import type { OpenedChat } from "../../client/chat-requests.ts";
import { CHAT_STREAM } from "../../client/chat-stream.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { isFinal } from "../../task/records/state.ts";
import { approvalChunks } from "../feed/approval.ts";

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

/** The same ids always give the same task, so a repeated send starts nothing. */
export function turnOptions(chat: ChatKey, ids: readonly string[]): TurnOptions {
  const tag = tagOf(chat);
  const id = `turn-${digestOf([tag, ...ids])}`;
  return { id, tags: [tag], unique: { key: tag, replace: "always" } };
}

/** The turn that a page should show. */
export async function newestTurn(app: App, chat: ChatKey): Promise<OpenedChat["turn"]> {
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT });
  const turn = items.find(({ state }) => !isFinal(state)) ?? items[0];
  if (!turn) return undefined;
  const { id, state } = turn;
  const ended = isFinal(state);
  const chunks = ended ? [] : await approvalChunks(app, id).catch(unlessRemoved);
  const answered = chunks?.filter(({ type }) => type === "tool-approval-response") ?? [];
  return { id, ended, failed: state === "failed" || state === "expired", answered };
}

/** Cancels the turns that have not ended, and returns their ids. */
export async function cancelTurns(app: App, chat: ChatKey, except?: string): Promise<string[]> {
  const { items } = await app.tasks.list({ tag: tagOf(chat), limit: RECENT });
  const ids = items.filter(({ id, state }) => id !== except && !isFinal(state)).map(({ id }) => id);
  for (const id of ids) await app.tasks.cancel(id, { by: "chat" }).catch(unlessRemoved);
  return ids;
}

/**
 * Calls `start`, which enqueues the turn `id`. compat(live, 0.5): a worker of 0.5.0 reads
 * `replace: "always"` as `true`, and fails a turn if the one before succeeds despite its cancel.
 */
export async function startTurn(
  app: App,
  chat: ChatKey,
  id: string,
  start: () => Promise<unknown>,
): Promise<void> {
  const workers = await readWorkers(app.store);
  const hasOlder = workers.some(({ version }) => isOlderVersion(version, "0.6.0"));
  if (hasOlder) await endEarlierTurns(app, chat, id);
  await start();
  if (hasOlder) await retryIfReplacedTooLate(app, id);
}

/** Ends the turns before this one, so that it replaces none. */
async function endEarlierTurns(app: App, chat: ChatKey, id: string): Promise<void> {
  const ends = (await cancelTurns(app, chat, id)).map((earlier) =>
    app.tasks.handle(earlier).settle({ timeout: END_WAIT_MS }),
  );
  await Promise.allSettled(ends);
}

/**
 * Another send may have started a turn after {@link endEarlierTurns}. If that one succeeds in spite
 * of its cancel, this one fails without starting, and is retried before its page reads it.
 */
async function retryIfReplacedTooLate(app: App, id: string): Promise<void> {
  if (!(await app.tasks.get(id))?.replaces) return;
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
