/**
 * Keeps a page's chat in sync with the server. It watches the chat's turns, and reloads the
 * messages when they differ from what the page has shown, as after a message from another tab.
 */

import type { OpenedChat } from "./chat-requests.ts";
import { waitOrAbort } from "./events.ts";
import type { ListedTask } from "./feed-answers.ts";

/** What `useChat` returns, or a `Chat` of the SDK. */
export interface FollowedChat {
  readonly id: string;
  messages: readonly unknown[];
  /** If each render creates a transport, it must also take an updater, as in `useChat`. */
  setMessages?(messages: never[]): void;
  resumeStream(): Promise<void>;
  clearError?(): void;
}

/** Options of `follow`. */
export interface FollowChatOptions {
  /** Gets the newest turn after each change. Its `statusText` says why an answer has to wait. */
  readonly onTurn?: (turn: ListedTask | undefined) => void;
}

/** How a follower reaches its chat. */
export interface ChatSource {
  open(signal: AbortSignal): Promise<OpenedChat>;
  turns(signal: AbortSignal): AsyncIterable<{ readonly items: readonly ListedTask[] }>;
  /** Whether the page is sending, or is being shown a turn. */
  isBusy(): boolean;
  /** Changes whenever the page sends something. */
  sends(): number;
  /** Called when the loaded chat replaces the page's messages. */
  onShown(opened: OpenedChat): void;
  /** Whether the page's error caused this reload, and so must stay visible after it. */
  keepsError(opened: OpenedChat): boolean;
}

const RETRY_MS = 5_000;

/** Loads the chat whenever it is outdated and the page is idle. */
export class ChatFollower {
  readonly #chat: FollowedChat;
  readonly #source: ChatSource;
  readonly #stop = new AbortController();
  /** The newest turn, as the page knows it. */
  #shownTurn: { readonly id: string; readonly ended: boolean } | undefined;
  #isOutdated = true;
  #isLoading = false;
  #isResuming = false;
  #opened: OpenedChat | undefined;
  /** The id of the last message that was loaded. */
  #lastId: string | undefined;
  readonly #onTurn: FollowChatOptions["onTurn"];
  /** The newest turn, if it has ended and `onTurn` has yet to get it. */
  #unreported: ListedTask | undefined;

  constructor(chat: FollowedChat, source: ChatSource, { onTurn }: FollowChatOptions) {
    this.#chat = chat;
    this.#source = source;
    this.#onTurn = onTurn;
    void this.update();
    void this.#watch();
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** The id of the turn that is in progress, as far as the page knows. */
  get openTurn(): string | undefined {
    return this.#shownTurn?.ended === false ? this.#shownTurn.id : undefined;
  }

  /** Whether `resumeStream` has been called, and the SDK has yet to call a transport. */
  get isResuming(): boolean {
    return this.#isResuming;
  }

  /** Whether this very object is among the chat's messages. */
  shows(message: object): boolean {
    let { messages } = this.#chat;
    // The `messages` of `useChat` are those of one render. Only an updater gets the current ones.
    const read = (current: readonly unknown[]) => {
      messages = current;
      return current;
    };
    this.#chat.setMessages?.(read as never);
    // A page's own `setMessages` may take only lists.
    if ((this.#chat.messages as unknown) === read) this.#chat.setMessages?.(messages as never);
    return messages.includes(message);
  }

  stop(): void {
    this.#stop.abort();
  }

  /** Notes which turn the page has been shown, and whether it has seen its end. */
  know(id: string, ended: boolean): void {
    this.#shownTurn = { id, ended };
  }

  /** What was loaded for the `resumeStream` that is beginning. */
  takeOpened(): OpenedChat | undefined {
    const opened = this.#opened;
    this.#opened = undefined;
    this.#isResuming = false;
    return opened;
  }

  show(opened: OpenedChat): void {
    if (this.signal.aborted) return;
    const { messages, turn } = opened;
    this.#source.onShown(opened);
    this.#shownTurn = turn;
    this.#lastId = messages.at(-1)?.id;
    if (this.#chat.setMessages) this.#chat.setMessages([...messages] as never[]);
    else this.#chat.messages = [...messages];
    const listed = this.#unreported;
    if (!listed || (turn && turn.id !== listed.id)) return;
    if (turn) this.#unreported = undefined;
    this.#onTurn?.(turn && listed);
  }

  /** Loads the chat if it is outdated. Never rejects: `resumeStream` reports errors to the chat. */
  async update(isOutdated = false): Promise<void> {
    this.#isOutdated ||= isOutdated;
    if (!this.#isOutdated || this.#isLoading || this.#source.isBusy()) return;
    if (this.signal.aborted) return;
    this.#isOutdated = false;
    this.#isLoading = true;
    const sends = this.#source.sends();
    const opened = await this.#source.open(this.signal).catch(() => undefined);
    this.#isLoading = false;
    if (this.signal.aborted) return;
    if (this.#source.isBusy() || sends !== this.#source.sends()) return this.update(true);
    const turn = opened?.turn;
    const hasMovedOn = turn
      ? turn.id !== this.#shownTurn?.id
      : opened?.messages.at(-1)?.id !== this.#lastId;
    const keepsError = !opened || this.#source.keepsError(opened);
    if (!keepsError && this.#shownTurn && hasMovedOn) this.#chat.clearError?.();
    const hasSeenEnd = this.#shownTurn?.ended && this.#shownTurn.id === turn?.id;
    if (opened && (!turn || (turn.ended && (!turn.failed || hasSeenEnd)))) this.show(opened);
    else {
      this.#opened = opened;
      this.#isResuming = true;
      void this.#chat.resumeStream();
    }
    return this.update();
  }

  async #watch(): Promise<void> {
    while (!this.signal.aborted) {
      try {
        for await (const { items } of this.#source.turns(this.signal)) {
          const turn = items.find(({ ended }) => !ended) ?? items[0];
          void this.update(
            turn?.id !== this.#shownTurn?.id || turn?.ended !== this.#shownTurn?.ended,
          );
          // Later turns may have been removed, so an unknown ended turn is reported only after a
          // reload.
          this.#unreported = turn?.ended && turn.id !== this.#shownTurn?.id ? turn : undefined;
          if (!this.#unreported) this.#onTurn?.(turn);
        }
      } catch {
        // The reload fails with the same error, and reports it to the page.
        void this.update(true);
        await waitOrAbort(RETRY_MS, this.signal);
      }
    }
  }
}
