/**
 * The browser's side of a durable chat: a transport that connects the AI SDK's `useChat` with the
 * server's `createChatHandler`. It does not import the SDK.
 *
 * When the user sends a message, the transport posts it, and the server starts a *turn*: the
 * workflow that replies to the message. A reader (`TurnReader`) then passes the turn's chunks to
 * the SDK. If the turn pauses for an approval or a browser tool, the reader closes the SDK's
 * stream. The SDK later sends these *answers*, and a new reader continues.
 *
 * `follow` adds a `ChatFollower`, which reloads the chat when it changes on the server. A component
 * may create a new transport in each render, so all that is known of a chat is in its
 * `ClientState`, which outlives this object.
 */

import { ChatFollower, type FollowChatOptions, type FollowedChat } from "./chat-follower.ts";
import {
  askChat,
  type ChatHeaders,
  type ChatRequest,
  type OpenedChat,
  type StartedTurn,
} from "./chat-requests.ts";
import {
  answersIn,
  CHAT_CHANGED,
  hasNewOutput,
  type PageAnswer,
  rewriteRequest,
} from "./chat-sends.ts";
import {
  type ClientState,
  createClientState,
  type DurableChatOptions,
  registerState,
  stateOfSender,
  statesOfChat,
} from "./chat-state.ts";
import { CHAT_STREAM, type ChatChunk } from "./chat-stream.ts";
import { TURN_FAILED, TurnReader } from "./chat-turn.ts";
import { checkClientOptions } from "./events.ts";
import { FollowError, followTasks } from "./follow-task.ts";
import { readerOfFrames } from "./followed-stream.ts";
import { subscribe } from "./subscription.ts";

export type { ChatHeaders, DurableChatOptions, FollowChatOptions, FollowedChat };

/** What `useChat` passes with each call. */
export interface ChatCall {
  readonly chatId: string;
  readonly abortSignal?: AbortSignal | undefined;
  readonly headers?: ChatHeaders | undefined;
  readonly body?: object | undefined;
}

/** What `useChat` passes when it sends a message. */
export interface SendCall extends ChatCall {
  readonly trigger: string;
  readonly messageId: string | undefined;
  readonly messages: readonly { id: string; role: string; parts: readonly object[] }[];
}

/**
 * A stream of the SDK's `UIMessageChunk`s. That type is in an optional package, so `never` stands
 * in for it, being assignable to any type.
 */
type ChunkStream = ReadableStream<never>;
type Message = SendCall["messages"][number];

const TOO_LATE = "The assistant no longer waits for this answer.";
const NOT_SHOWN =
  "The chat has messages that this page may not have shown. Load them with transport.follow(chat).";

/**
 * A transport for `useChat`, whose turns are workflows. It may be created in each render.
 *
 * ```ts
 * const chat = useChat({ id, transport });
 * useEffect(() => transport.follow(chat), [chat.id]);
 * ```
 */
export class DurableChatTransport {
  /** For the SDK: a resumed turn starts from its beginning. */
  readonly resumeStreamIsReplay = true;
  readonly #options: DurableChatOptions;
  readonly #states = new Map<string, ClientState>();

  constructor(options: DurableChatOptions) {
    if (typeof options?.api !== "string") {
      throw new TypeError('DurableChatTransport needs an address, as in { api: "/chat" }.');
    }
    checkClientOptions("DurableChatTransport", options, ["api", "headers"]);
    this.#options = options;
  }

  /**
   * Loads the chat's history, resumes its turn, and shows what other tabs send or approve. Returns
   * a function that disconnects, and cancels nothing.
   */
  follow(chat: FollowedChat, options: FollowChatOptions = {}): () => void {
    checkClientOptions("follow", options, ["onTurn"]);
    const chatId = chat.id;
    const state = this.#adopt(chatId);
    state.follower?.stop();
    if (Array.isArray(chat.messages)) state.history.addMessages(chat.messages);
    const source = {
      open: (abortSignal: AbortSignal) => this.#open({ chatId, abortSignal }),
      turns: (signal: AbortSignal) =>
        followTasks(this.#options.api, this.#tokenSource({ chatId }, signal), { limit: 3, signal }),
      isBusy: () => state.busyMarkers.size > 0,
      sendCount: () => state.sendCount,
      onShown: (opened: OpenedChat) => state.history.load(opened),
      carryOverEditError: ({ turn }: OpenedChat) => {
        const errorText = state.editError;
        state.editError = undefined;
        if (errorText && turn?.ended === false) state.errorToRepeat = { turn: turn.id, errorText };
        return errorText !== undefined;
      },
    };
    const follower = new ChatFollower(chat, source, options);
    state.follower = follower;
    return () => {
      follower.stop();
      if (state.follower === follower) state.follower = undefined;
    };
  }

  /** Cancels the chat's turn, which keeps its text. The `stop` of `useChat` only disconnects. */
  async stop(chatId: string): Promise<void> {
    const state = this.#states.get(chatId);
    const states = state ? [state] : statesOfChat(chatId);
    await Promise.allSettled(states.map(({ lastSend }) => lastSend));
    await this.#request({ chatId }, "stop", { body: {} });
  }

  /** For the SDK: sends the last message, or the answers to approvals and browser tools. */
  async sendMessages(call: SendCall): Promise<ChunkStream> {
    const { chatId, messages, messageId } = call;
    const sender = stateOfSender(chatId, this.#options, messages, this.#states.get(chatId));
    const state = this.#adopt(chatId, sender);
    const message = messages.find(({ id }) => id === messageId) ?? messages.at(-1);
    const { lastReader, serverAnswers } = state;
    const isReply = message?.role === "assistant";
    const answers = isReply && answersIn(message, lastReader?.calls, serverAnswers);
    state.sendCount += 1;
    state.errorToRepeat = undefined;
    state.editError = undefined;
    state.history.addMessages(messages);
    if (message) state.sentMessages.add(message);
    // Stop the previous reader, except when sending a tool's output: if the server refuses the
    // output, that reader must still be reading to notice an output from another tab.
    if (!answers || !hasNewOutput(answers)) this.#stopWatchingReader(state);
    const stream = this.#whileBusy(state, () =>
      answers ? this.#sendAnswers(call, answers) : this.#sendUserMessage(call, message),
    );
    state.lastSend = stream;
    return stream;
  }

  /** For the SDK: the turn that is in progress, from its beginning. */
  reconnectToStream(call: ChatCall): Promise<ChunkStream | null> {
    const resuming = statesOfChat(call.chatId).find(({ follower }) => follower?.isResuming);
    const state = this.#adopt(call.chatId, resuming);
    const { sendCount, follower } = state;
    this.#stopWatchingReader(state);
    return this.#whileBusy(state, async () => {
      const opened = follower?.takeLoadedChat() ?? (await this.#open(call));
      // A message was sent during the load, and that send shows its own turn.
      if (sendCount !== state.sendCount) return null;
      state.follower?.showChat(opened);
      const { token, turn } = opened;
      if (turn?.failed) throw new Error(TURN_FAILED);
      if (!turn || turn.ended) return null;
      return this.#startReader(call, { token, id: turn.id }, turn.answered);
    });
  }

  /** Sends a new, edited or regenerated user message, and returns the stream of its turn. */
  async #sendUserMessage(call: SendCall, message: Message | undefined): Promise<ChunkStream> {
    const state = this.#stateOf(call.chatId);
    const kind = call.trigger === "regenerate-message" ? "regenerate" : "edit";
    const rewrites = kind === "regenerate" || call.messageId !== undefined;
    // The SDK has removed the later messages. A reply that is still streaming would reappear.
    if (rewrites) state.lastReader?.disconnect();
    try {
      const { action, ...rewrite } = rewrites
        ? rewriteRequest(await this.#openForEdit(call, message), message?.id, kind)
        : { action: "send" };
      const body = { message, body: call.body, ...rewrite };
      const turn = await this.#request<StartedTurn>(call, action, { body });
      if (message) state.history.addQuestion(message.id);
      return this.#startReader(call, turn, []);
    } catch (error) {
      if (rewrites && error instanceof FollowError) state.editError = error.message;
      this.#reloadAfterError(call, error, rewrites);
      throw error;
    }
  }

  /** Loads the chat before an edit. Throws if that would delete messages that were not shown. */
  async #openForEdit(call: SendCall, message: Message | undefined): Promise<OpenedChat> {
    const { history, follower } = this.#stateOf(call.chatId);
    const opened = await this.#open(call);
    if (!message || history.coversEditOf(message.id, opened)) return opened;
    throw new FollowError(409, follower ? CHAT_CHANGED : NOT_SHOWN);
  }

  /** Sends approvals and tool outputs to the waiting turn, and returns the rest of its stream. */
  async #sendAnswers(call: SendCall, answers: readonly PageAnswer[]): Promise<ChunkStream> {
    const { token, turn } = await this.#open(call);
    try {
      if (!turn) throw new FollowError(404, TOO_LATE);
      for (const answer of answers.filter(({ isNew }) => isNew)) {
        const body = { turn: turn.id, ...answer.body };
        await this.#request(call, "answer", { body }).catch((error) => {
          // 409: another answer came first, and the stream will show that one.
          if (error.status !== 409) throw error;
        });
      }
    } catch (error) {
      // Showing the turn again would run `onToolCall` again, whose output would be refused again.
      if (!hasNewOutput(answers) || !turn) this.#reloadAfterError(call, error, true);
      throw error;
    }
    this.#stopWatchingReader(this.#stateOf(call.chatId));
    const justSent = answers.map(({ chunk }) => chunk);
    return this.#startReader(call, { token, id: turn.id }, turn.answered, justSent);
  }

  /**
   * After a failed request, has the follower reload the chat if it is outdated or has a running
   * turn. In the latter case the error is kept, to be reported again after the turn's chunks.
   */
  #reloadAfterError(call: ChatCall, error: unknown, isOutdated: boolean): void {
    const state = this.#stateOf(call.chatId);
    const turn = state.follower?.runningTurnId;
    if (turn && error instanceof Error) state.errorToRepeat = { turn, errorText: error.message };
    if (turn || isOutdated) void state.follower?.requestReload();
  }

  /** Starts reading a turn, and returns the stream for the SDK. */
  #startReader(
    call: ChatCall,
    { id, token }: StartedTurn,
    serverAnswers: readonly ChatChunk[],
    justSent: readonly ChatChunk[] = [],
  ) {
    const state = this.#stateOf(call.chatId);
    const reading = new AbortController();
    const { signal } = reading;
    const disconnect = () => reading.abort();
    for (const end of [call.abortSignal, state.follower?.signal]) {
      if (end?.aborted) disconnect();
      end?.addEventListener("abort", disconnect, { signal });
    }
    state.busyMarkers.add(reading);
    state.history.addTurn(id);
    state.serverAnswers = [...justSent, ...serverAnswers];
    state.follower?.setShownTurn(id, false);
    const tokens = this.#tokenSource(call, signal, token);
    const query = { stream: CHAT_STREAM, id };
    state.lastReader = new TurnReader({
      // Unlike `followStream`, this does not start over after lost events: the chat is reloaded.
      events: readerOfFrames(() => subscribe(this.#options.api, tokens, query, { signal })),
      serverAnswers: state.serverAnswers,
      justSent: justSent,
      previousGroupsWithData: state.lastReader?.groupsWithData,
      disconnect,
      isFollowed: () => state.follower !== undefined,
      lastChunks: () => {
        const error = state.errorToRepeat;
        state.errorToRepeat = undefined;
        return error?.turn === id ? [{ type: "error", errorText: error.errorText }] : [];
      },
      onClosed: () => this.#removeBusyMarker(state, reading),
      onOutdated: (hasShownEnd) => {
        if (hasShownEnd) state.follower?.setShownTurn(id, true);
        void state.follower?.requestReload();
      },
    });
    return state.lastReader.stream as ChunkStream;
  }

  /** Disconnects the last reader if it has closed the SDK's stream and only watches for changes. */
  #stopWatchingReader({ lastReader }: ClientState): void {
    if (lastReader?.isClosed) lastReader.disconnect();
  }

  /** Runs `work` with the chat marked as busy, which postpones the follower's reloads. */
  async #whileBusy<Result>(state: ClientState, work: () => Promise<Result>): Promise<Result> {
    const marker = {};
    state.busyMarkers.add(marker);
    try {
      return await work();
    } finally {
      this.#removeBusyMarker(state, marker);
    }
  }

  #removeBusyMarker(state: ClientState, marker: object): void {
    if (state.busyMarkers.delete(marker)) void state.follower?.reloadIfDue();
  }

  #stateOf(chatId: string): ClientState {
    return this.#states.get(chatId) ?? this.#adopt(chatId);
  }

  /** Makes this the chat's transport. `found` may come from the transport of an earlier render. */
  #adopt(chatId: string, found = this.#states.get(chatId)): ClientState {
    const state = found ?? createClientState(chatId, this.#options);
    state.options = this.#options;
    this.#states.set(chatId, state);
    registerState(state);
    return state;
  }

  /** Supplies feed tokens: `first`, and then new ones, for each of which `authorize` runs again. */
  #tokenSource(call: ChatCall, signal: AbortSignal, first?: string): () => Promise<string> {
    const unused = first === undefined ? [] : [first];
    return async () =>
      unused.pop() ?? (await this.#request<StartedTurn>(call, "token", { signal })).token;
  }

  #open(call: ChatCall): Promise<OpenedChat> {
    return this.#request(call, "open", { signal: call.abortSignal });
  }

  async #request<Answer>(call: ChatCall, action: string, request: Partial<ChatRequest>) {
    const { api, headers } = this.#states.get(call.chatId)?.options ?? this.#options;
    const configured = typeof headers === "function" ? await headers() : headers;
    const query = { chat: call.chatId, action };
    return askChat<Answer>(api, { ...request, query, headers: [configured, call.headers] });
  }
}
