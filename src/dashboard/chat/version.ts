/**
 * The version of a chat: its newest turn and the ids of its messages. A request that deletes
 * messages names the version that its page has checked, so one that arrives late deletes nothing.
 */

import type { App } from "../../app/app.ts";
import { digestOf } from "../../base/values/digest.ts";
import { answerIds, type ChatState, type Stored } from "./turns.ts";

/** A new turn always changes it. */
export function versionOf({ turns, messages }: ChatState): string {
  return `${digestOf(turns[0]?.id)}.${digestOf(messages.map(({ id }) => id))}`;
}

/** compat(api): a page of 0.5.0 names the turn that it follows instead. */
export function isVersion(text: string): boolean {
  return /^[\da-f]{32}\.[\da-f]{32}$/.test(text);
}

/** Whether a request of that version may still replace the message `stored`, or add one. */
export async function isUpToDate(
  app: App,
  state: ChatState,
  version: string,
  stored: Stored | undefined,
): Promise<boolean> {
  const now = versionOf(state);
  if (now === version) return true;
  if (now.split(".")[0] !== version.split(".")[0]) return false;
  // The newest turn may have saved its answer since, as it does just after Stop.
  const own = state.turns[0] ? await answerIds(app, state.turns[0].id) : [];
  const messages = state.messages.filter(({ id }) => !own.includes(id));
  if (versionOf({ ...state, messages }) === version) return true;
  // The first try of this request may have stored the message, and failed to enqueue its turn.
  return stored !== undefined && stored === messages.at(-1);
}
