/**
 * Keeps the edit of a chat message from deleting messages that the user has never seen.
 *
 * Editing a message deletes all later ones on the server, and those may include messages from
 * another tab. So the browser ("the page") records the ids of everything that it shows. Before an
 * edit, the transport loads the chat and calls `covers` to compare it with this record. A
 * *question* is a user's message, and a *turn* is the task that answers it.
 *
 * The SDK's own list cannot be used, because the SDK drops the later messages before it sends an
 * edit. Comparing the chat's version would refuse too much: the version also changes with the
 * page's own messages, and when an old turn is removed.
 */

import type { OpenedChat } from "./chat-requests.ts";

type Messages = OpenedChat["messages"];

/** The ids of the messages and turns that a page has shown since it last loaded its chat. */
export class ShownHistory {
  readonly #shownMessages = new Set<string>();
  readonly #shownTurns = new Set<string>();
  /** The messages that the server is known to have stored. */
  readonly #storedMessages = new Set<string>();
  /** The questions for which the page expects no further answer. */
  readonly #settledQuestions = new Set<string>();

  /** Starts over with a chat that has just been loaded. */
  load({ messages, turn }: OpenedChat): void {
    for (const ids of [this.#shownMessages, this.#storedMessages, this.#settledQuestions]) {
      ids.clear();
      for (const { id } of messages) ids.add(id);
    }
    this.#shownTurns.clear();
    if (turn) this.addTurn(turn.id);
  }

  /** Records messages as shown. A question that is followed by an answer is settled. */
  addMessages(messages: Messages): void {
    for (const [at, { id }] of messages.entries()) {
      this.#shownMessages.add(id);
      if (messages[at + 1]?.role === "assistant") this.#settledQuestions.add(id);
    }
  }

  /** Notes that the server has accepted this question, which gets a new answer. */
  addQuestion(id: string): void {
    this.#storedMessages.add(id);
    this.#settledQuestions.delete(id);
  }

  /** Records that the page has been shown a turn. */
  addTurn(id: string): void {
    this.#shownTurns.add(id);
  }

  /** Whether the page has shown everything that an edit of this question would delete. */
  covers({ messages, turn }: OpenedChat, questionId: string): boolean {
    const at = messages.findIndex(({ id }) => id === questionId);
    // The server lacks the question. If it had it before, another page has deleted it.
    if (at < 0) return !this.#storedMessages.has(questionId);
    let question = questionId;
    const lastQuestion = messages.findLast(({ role }) => role === "user")?.id;
    const showsTurn = turn !== undefined && this.#shownTurns.has(turn.id);
    for (const { id, role } of messages.slice(at)) {
      if (role === "user") question = id;
      if (this.#shownMessages.has(id)) continue;
      // An unseen message may only be an answer that the page was still waiting for.
      const isAwaited =
        !this.#settledQuestions.has(question) || (showsTurn && question === lastQuestion);
      if (role === "user" || !isAwaited) return false;
    }
    if (!turn || showsTurn || !this.#storedMessages.has(question)) return true;
    // The page has not seen the newest turn, which may be for another tab's edit with the same id.
    // So that turn must have ended, and its answer must have been shown.
    const last = messages.at(-1);
    return turn.ended && last?.role === "assistant" && this.#shownMessages.has(last.id);
  }
}
