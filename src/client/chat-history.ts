/**
 * What a page has shown of its chat. The SDK drops the later messages before it sends an edit, so
 * only this record tells whether the server would delete others. The server's version alone cannot:
 * it also changes with the page's own messages, and when an old turn is removed.
 */

import type { OpenedChat } from "./chat-requests.ts";

type Messages = OpenedChat["messages"];

/** The ids of the messages and turns that a page has shown since it last loaded its chat. */
export class ShownHistory {
  readonly #messages = new Set<string>();
  readonly #turns = new Set<string>();
  /** The messages that the server is known to have stored. */
  readonly #stored = new Set<string>();
  /** The questions whose answers, if they had any, are among the messages. */
  readonly #settled = new Set<string>();

  /** Notes that the page shows exactly this. */
  load({ messages, turn }: OpenedChat): void {
    for (const ids of [this.#messages, this.#stored, this.#settled]) {
      ids.clear();
      for (const { id } of messages) ids.add(id);
    }
    this.#turns.clear();
    if (turn) this.addTurn(turn.id);
  }

  /** Notes messages that are on the screen. */
  addMessages(messages: Messages): void {
    for (const [at, { id }] of messages.entries()) {
      this.#messages.add(id);
      if (messages[at + 1]?.role === "assistant") this.#settled.add(id);
    }
  }

  /** Notes that the server has accepted this question, which gets a new answer. */
  addQuestion(id: string): void {
    this.#stored.add(id);
    this.#settled.delete(id);
  }

  addTurn(id: string): void {
    this.#turns.add(id);
  }

  /** Whether the page has shown all that a new answer to this question would replace. */
  covers({ messages, turn }: OpenedChat, questionId: string): boolean {
    const at = messages.findIndex(({ id }) => id === questionId);
    // Either another page has deleted the question, or it has never arrived.
    if (at < 0) return !this.#stored.has(questionId);
    let question = questionId;
    const lastQuestion = messages.findLast(({ role }) => role === "user")?.id;
    const showsTurn = turn !== undefined && this.#turns.has(turn.id);
    for (const { id, role } of messages.slice(at)) {
      if (role === "user") question = id;
      if (this.#messages.has(id)) continue;
      const isAwaited = !this.#settled.has(question) || (showsTurn && question === lastQuestion);
      if (role === "user" || !isAwaited) return false;
    }
    if (!turn || showsTurn || !this.#stored.has(question)) return true;
    // An edit keeps the question's id, so until its answer is saved only its turn reveals it.
    const last = messages.at(-1);
    return turn.ended && last?.role === "assistant" && this.#messages.has(last.id);
  }
}
