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
  readonly onTurn?: ((turn: ListedTask | undefined) => void) | undefined;
}

/** How a follower reaches its chat. */
export interface ChatSource {
  /** Loads the chat's messages and its newest turn from the server. */
  open(signal: AbortSignal): Promise<OpenedChat>;
  /** Yields the chat's latest turns, newest first, whenever they change. */
  turns(signal: AbortSignal): AsyncIterable<{ readonly items: readonly ListedTask[] }>;
  /** Whether the page is sending, or is being shown a turn. */
  isBusy(): boolean;
  /** How often the page has sent something. */
  sendCount(): number;
  /** Called when the loaded chat replaces the page's messages. */
  onShown(loaded: OpenedChat): void;
  /** Carries the error of a failed edit over this reload. Returns whether there is one. */
  carryOverEditError(loaded: OpenedChat): boolean;
}

const RETRY_MS = 5_000;

/** Loads the chat whenever it is outdated and the page is idle. */
export class ChatFollower {
  readonly #chat: FollowedChat;
  readonly #source: ChatSource;
  readonly #stop = new AbortController();
  /** The newest turn, as the page knows it. */
  #shownTurn: { readonly id: string; readonly ended: boolean } | undefined;
  /** The id of the last message that was loaded. */
  #lastMessageId: string | undefined;
  /** Whether a reload is due. It may become due again while one is in progress. */
  #isOutdated = true;
  #isLoading = false;
  /** Set from `resumeStream` until `takeLoadedChat`. `loaded` is absent if the load failed. */
  #resume: { readonly loaded: OpenedChat | undefined } | undefined;
  readonly #onTurn: FollowChatOptions["onTurn"];
  /** An ended turn that `onTurn` gets only once a reload has confirmed that it is the newest. */
  #unconfirmedTurn: ListedTask | undefined;

  constructor(chat: FollowedChat, source: ChatSource, { onTurn }: FollowChatOptions) {
    this.#chat = chat;
    this.#source = source;
    this.#onTurn = onTurn;
    void this.reloadIfDue();
    void this.#watch();
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** The id of the turn that is in progress, as far as the page knows. */
  get runningTurnId(): string | undefined {
    return this.#shownTurn?.ended === false ? this.#shownTurn.id : undefined;
  }

  /** Whether `resumeStream` has been called, and the SDK has yet to call a transport. */
  get isResuming(): boolean {
    return this.#resume !== undefined;
  }

  /** Whether this very object, compared by identity, is among the chat's messages. */
  hasMessage(message: object): boolean {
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
  setShownTurn(id: string, ended: boolean): void {
    this.#shownTurn = { id, ended };
  }

  /** Hands the transport the chat that was loaded for `resumeStream`, to save a second request. */
  takeLoadedChat(): OpenedChat | undefined {
    const loaded = this.#resume?.loaded;
    this.#resume = undefined;
    return loaded;
  }

  /** Replaces the page's messages with the loaded ones. */
  showChat(loaded: OpenedChat): void {
    if (this.signal.aborted) return;
    const { messages, turn } = loaded;
    this.#source.onShown(loaded);
    this.#shownTurn = turn;
    this.#lastMessageId = messages.at(-1)?.id;
    if (this.#chat.setMessages) this.#chat.setMessages([...messages] as never[]);
    else this.#chat.messages = [...messages];
    const unconfirmed = this.#unconfirmedTurn;
    if (!unconfirmed) return;
    if (!turn) this.#onTurn?.(undefined);
    else if (turn.id === unconfirmed.id) {
      this.#unconfirmedTurn = undefined;
      this.#onTurn?.(unconfirmed);
    }
  }

  /** Loads the chat as soon as the page is idle. */
  requestReload(): Promise<void> {
    this.#isOutdated = true;
    return this.reloadIfDue();
  }

  /** Never rejects: `resumeStream` reports errors to the chat. */
  async reloadIfDue(): Promise<void> {
    if (!this.#isOutdated || this.#isLoading || this.#source.isBusy()) return;
    if (this.signal.aborted) return;
    this.#isOutdated = false;
    this.#isLoading = true;
    const sendCount = this.#source.sendCount();
    const loaded = await this.#source.open(this.signal).catch(() => undefined);
    this.#isLoading = false;
    if (this.signal.aborted) return;
    // The page became active during the load, so the result may be outdated.
    const isOvertaken = this.#source.isBusy() || sendCount !== this.#source.sendCount();
    if (isOvertaken) return this.requestReload();
    if (loaded) this.#clearOutdatedError(loaded);
    if (loaded && !this.#needsResume(loaded)) this.showChat(loaded);
    else {
      this.#resume = { loaded };
      void this.#chat.resumeStream();
    }
    return this.reloadIfDue();
  }

  /** Clears the error that the page shows, once the conversation has moved past it. */
  #clearOutdatedError(loaded: OpenedChat): void {
    const hasMovedOn = loaded.turn
      ? loaded.turn.id !== this.#shownTurn?.id
      : loaded.messages.at(-1)?.id !== this.#lastMessageId;
    const hasEditError = this.#source.carryOverEditError(loaded);
    if (!hasEditError && this.#shownTurn && hasMovedOn) this.#chat.clearError?.();
  }

  /** Whether the newest turn is running, or has failed without the page having shown that. */
  #needsResume({ turn }: OpenedChat): boolean {
    if (!turn) return false;
    const hasShownEnd = this.#shownTurn?.ended && this.#shownTurn.id === turn.id;
    return !turn.ended || (turn.failed && !hasShownEnd);
  }

  /** Watches the chat's turns until the follower stops, and triggers a reload when they change. */
  async #watch(): Promise<void> {
    while (!this.signal.aborted) {
      try {
        for await (const { items } of this.#source.turns(this.signal)) {
          const turn = items.find(({ ended }) => !ended) ?? items[0];
          const isShown = turn?.id === this.#shownTurn?.id;
          if (!isShown || turn?.ended !== this.#shownTurn?.ended) this.#isOutdated = true;
          void this.reloadIfDue();
          // An unknown ended turn may be an old one, listed because later turns were removed.
          this.#unconfirmedTurn = turn?.ended && !isShown ? turn : undefined;
          if (!this.#unconfirmedTurn) this.#onTurn?.(turn);
        }
      } catch {
        // The reload fails with the same error, and reports it to the page.
        void this.requestReload();
        await waitOrAbort(RETRY_MS, this.signal);
      }
    }
  }
}
