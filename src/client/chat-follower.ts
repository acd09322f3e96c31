/**
 * Keeps a chat in the browser in sync with the server; `transport.follow(chat)` creates the
 * follower. A *turn* is the task that answers one user message, and "the page" is the browser's
 * side: the AI SDK's `Chat` with its messages.
 *
 * The follower loads the chat once, and then watches the list of its turns. When the newest turn
 * differs from the one that the page shows, as after a message from another tab, it loads the chat
 * again, but only while the page is neither sending nor streaming. A finished chat is shown by
 * replacing the messages. For a running or failed turn, the follower calls the SDK's
 * `resumeStream`, which makes the transport show the loaded messages and then the stream or error.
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
  /** Loads the chat's messages and its newest turn from the server. */
  open(signal: AbortSignal): Promise<OpenedChat>;
  /** Yields the chat's latest turns, newest first, whenever they change. */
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
  /** The loaded chat, kept from the call of `resumeStream` until the transport takes it. */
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

  /** Whether this very object, compared by identity, is among the chat's messages. */
  shows(message: object): boolean {
    let { messages } = this.#chat;
    // The `messages` of `useChat` are those of one render. Only an updater gets the current ones.
    const read = (current: readonly unknown[]) => {
      messages = current;
      return current;
    };
    this.#chat.setMessages?.(read as never);
    // A custom `setMessages` may have stored the updater as if it were the list. Undo that.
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

  /** Hands the transport the chat that was loaded for `resumeStream`, to save a second request. */
  takeOpened(): OpenedChat | undefined {
    const opened = this.#opened;
    this.#opened = undefined;
    this.#isResuming = false;
    return opened;
  }

  /** Replaces the page's messages with the loaded ones, and makes a postponed call of `onTurn`. */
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
    // The page became active during the load, so the result may be outdated. Load again later.
    if (this.#source.isBusy() || sends !== this.#source.sends()) return this.update(true);
    const turn = opened?.turn;
    // An error that the page shows is cleared once the conversation has moved past it.
    const hasMovedOn = turn
      ? turn.id !== this.#shownTurn?.id
      : opened?.messages.at(-1)?.id !== this.#lastId;
    const keepsError = !opened || this.#source.keepsError(opened);
    if (!keepsError && this.#shownTurn && hasMovedOn) this.#chat.clearError?.();
    const hasSeenEnd = this.#shownTurn?.ended && this.#shownTurn.id === turn?.id;
    // A running turn, a failure not yet shown, or a failed load goes through `resumeStream`.
    if (opened && (!turn || (turn.ended && (!turn.failed || hasSeenEnd)))) this.show(opened);
    else {
      this.#opened = opened;
      this.#isResuming = true;
      void this.#chat.resumeStream();
    }
    return this.update();
  }

  /** Watches the chat's turns until the follower stops, and triggers a reload when they change. */
  async #watch(): Promise<void> {
    while (!this.signal.aborted) {
      try {
        for await (const { items } of this.#source.turns(this.signal)) {
          const turn = items.find(({ ended }) => !ended) ?? items[0];
          void this.update(
            turn?.id !== this.#shownTurn?.id || turn?.ended !== this.#shownTurn?.ended,
          );
          // An ended turn that the page does not know may be an old one, listed because later turns
          // were removed. So `onTurn` gets it only after a reload has confirmed it.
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
