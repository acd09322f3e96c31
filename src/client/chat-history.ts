/**
 * Keeps the edit of a chat message from deleting messages that the user has never seen. A
 * *question* is a user's message, and a *turn* is the task that writes the reply to it.
 *
 * Say tab A shows question 1 and its reply, and tab B adds question 2. An edit of question 1 in A
 * would delete question 2 on the server. So each tab records the ids of what it shows. Before an
 * edit, the transport loads the chat, and refuses unless `coversEditOf` accepts it.
 *
 * The SDK's own list cannot be used, because the SDK drops the later messages before it sends an
 * edit. Comparing the chat's version would refuse too much: the version also changes with the tab's
 * own messages, and when an old turn is removed.
 */

import type { OpenedChat } from "./chat-requests.ts";

type Messages = OpenedChat["messages"];

/** The ids of the messages and turns that a tab has shown since it last loaded its chat. */
export class ShownHistory {
  readonly #shownMessages = new Set<string>();
  readonly #shownTurns = new Set<string>();
  /** The messages that the server is known to have stored. */
  readonly #storedMessages = new Set<string>();
  /** The messages to which the tab expects no further reply. All loaded messages count as such. */
  readonly #repliedMessages = new Set<string>();

  /** Starts over with a chat that has just been loaded. */
  load({ messages, turn }: OpenedChat): void {
    for (const ids of [this.#shownMessages, this.#storedMessages, this.#repliedMessages]) {
      ids.clear();
      for (const { id } of messages) ids.add(id);
    }
    this.#shownTurns.clear();
    if (turn) this.addTurn(turn.id);
  }

  /** Records messages as shown. */
  addMessages(messages: Messages): void {
    for (const [at, { id }] of messages.entries()) {
      this.#shownMessages.add(id);
      if (messages[at + 1]?.role === "assistant") this.#repliedMessages.add(id);
    }
  }

  /** Notes that the server has accepted this question, which gets a new reply. */
  addQuestion(id: string): void {
    this.#storedMessages.add(id);
    this.#repliedMessages.delete(id);
  }

  addTurn(id: string): void {
    this.#shownTurns.add(id);
  }

  /** Whether the tab has shown everything that an edit of this question would delete. */
  coversEditOf(questionId: string, { messages, turn }: OpenedChat): boolean {
    const at = messages.findIndex(({ id }) => id === questionId);
    // The server lacks the question. If it had it before, another tab has deleted it.
    if (at < 0) return !this.#storedMessages.has(questionId);
    const hasShownTurn = turn !== undefined && this.#shownTurns.has(turn.id);
    const lastQuestion = messages.findLast(({ role }) => role === "user")?.id;
    // The only unseen messages that may be deleted are replies that the tab was waiting for.
    const awaitsReplyTo = (id: string) =>
      !this.#repliedMessages.has(id) || (hasShownTurn && id === lastQuestion);
    let latestQuestion = questionId;
    for (const { id, role } of messages.slice(at)) {
      if (role === "user") latestQuestion = id;
      if (this.#shownMessages.has(id)) continue;
      if (role === "user" || !awaitsReplyTo(latestQuestion)) return false;
    }
    // An edit keeps the question's id. So only an unseen turn reveals an edit from another tab.
    const mayBeEdited = turn && !hasShownTurn && this.#storedMessages.has(latestQuestion);
    if (!mayBeEdited) return true;
    const last = messages.at(-1);
    const hasShownReply = last?.role === "assistant" && this.#shownMessages.has(last.id);
    return turn.ended && hasShownReply;
  }
}
