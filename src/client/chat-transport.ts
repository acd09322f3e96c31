/** Connects the AI SDK's `useChat` with `createChatHandler`. It needs nothing of the SDK. */

import {
  activitiesOf,
  type ChatActivity,
  createActivity,
  type DurableChatOptions,
  senderOf,
  shareActivity,
} from "./chat-activity.ts";
import { ChatFollower, type FollowChatOptions, type FollowedChat } from "./chat-follower.ts";
import {
  askChat,
  type ChatHeaders,
  type ChatRequest,
  type OpenedChat,
  type StartedTurn,
} from "./chat-requests.ts";
import { answersIn, CHAT_CHANGED, hasOutput, type PageAnswer, rewriteOf } from "./chat-sends.ts";
import { CHAT_STREAM, type ChatChunk } from "./chat-stream.ts";
import { TURN_FAILED, TurnView } from "./chat-turn.ts";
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

/** Has the SDK's `UIMessageChunk`s, whose type is in an optional package. `never` fits it. */
type ChunkStream = ReadableStream<never>;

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
  readonly #chats = new Map<string, ChatActivity>();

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
    const activity = this.#adopt(chatId);
    activity.follower?.stop();
    if (Array.isArray(chat.messages)) activity.shown.addMessages(chat.messages);
    const source = {
      open: (abortSignal: AbortSignal) => this.#open({ chatId, abortSignal }),
      turns: (signal: AbortSignal) =>
        followTasks(this.#options.api, this.#tokens({ chatId }, signal), { limit: 3, signal }),
      isBusy: () => activity.busy.size > 0,
      sends: () => activity.sends,
      onShown: (opened: OpenedChat) => activity.shown.load(opened),
      keepsError: ({ turn }: OpenedChat) => {
        const errorText = activity.editError;
        activity.editError = undefined;
        if (errorText && turn?.ended === false) activity.refusal = { turn: turn.id, errorText };
        return errorText !== undefined;
      },
    };
    const follower = new ChatFollower(chat, source, options);
    activity.follower = follower;
    return () => {
      follower.stop();
      if (activity.follower === follower) activity.follower = undefined;
    };
  }

  /** Cancels the chat's turn, which keeps its text. The `stop` of `useChat` only disconnects. */
  async stop(chatId: string): Promise<void> {
    const own = this.#chats.get(chatId);
    await Promise.allSettled((own ? [own] : activitiesOf(chatId)).map(({ lastSend }) => lastSend));
    await this.#ask({ chatId }, "stop", { body: {} });
  }

  /** For the SDK: sends the last message, or the answers to approvals and browser tools. */
  async sendMessages(call: SendCall): Promise<ChunkStream> {
    const { chatId, messages, messageId } = call;
    const sender = senderOf(chatId, this.#options, messages, this.#chats.get(chatId));
    const activity = this.#adopt(chatId, sender);
    const message = messages.find(({ id }) => id === messageId) ?? messages.at(-1);
    const { lastView, answered } = activity;
    const answers = message?.role === "assistant" && answersIn(message, lastView?.calls, answered);
    activity.sends += 1;
    activity.refusal = undefined;
    activity.editError = undefined;
    activity.shown.addMessages(messages);
    if (message) activity.sent.add(message);
    // If the server refuses this output, the last view must keep reading to notice another tab's.
    if (!answers || !hasOutput(answers)) this.#leaveClosedView(activity);
    const sent = this.#whileBusy(activity, () =>
      answers ? this.#answer(call, answers) : this.#send(call, message),
    );
    activity.lastSend = sent;
    return sent;
  }

  /** For the SDK: the turn that is in progress, from its beginning. */
  reconnectToStream(call: ChatCall): Promise<ChunkStream | null> {
    const resuming = activitiesOf(call.chatId).find(({ follower }) => follower?.isResuming);
    const activity = this.#adopt(call.chatId, resuming);
    const { sends, follower } = activity;
    this.#leaveClosedView(activity);
    return this.#whileBusy(activity, async () => {
      const opened = follower?.takeOpened() ?? (await this.#open(call));
      if (sends !== activity.sends) return null;
      activity.follower?.show(opened);
      const { token, turn } = opened;
      if (turn?.failed) throw new Error(TURN_FAILED);
      return !turn || turn.ended ? null : this.#view(call, { token, id: turn.id }, turn.answered);
    });
  }

  async #send(call: SendCall, message: { id: string } | undefined): Promise<ChunkStream> {
    const activity = this.#activity(call.chatId);
    const regenerates = call.trigger === "regenerate-message";
    const rewrites = regenerates || call.messageId !== undefined;
    // The SDK has taken the later messages off the screen. A running answer would come back.
    if (rewrites) activity.lastView?.disconnect();
    try {
      const { action, ...rewrite } = rewrites
        ? rewriteOf(await this.#openShown(call, message), message?.id, regenerates)
        : { action: "send" };
      const body = { message, body: call.body, ...rewrite };
      const turn = await this.#ask<StartedTurn>(call, action, { body });
      if (message) activity.shown.addQuestion(message.id);
      return this.#view(call, turn, []);
    } catch (error) {
      if (rewrites && error instanceof FollowError) activity.editError = error.message;
      this.#recover(call, error, rewrites);
      throw error;
    }
  }

  /** @throws FollowError unless the page has shown the chat from `message` on. */
  async #openShown(call: SendCall, message: { id: string } | undefined): Promise<OpenedChat> {
    const { shown, follower } = this.#activity(call.chatId);
    const opened = await this.#open(call);
    if (!message || shown.covers(opened, message.id)) return opened;
    throw new FollowError(409, follower ? CHAT_CHANGED : NOT_SHOWN);
  }

  async #answer(call: SendCall, answers: readonly PageAnswer[]): Promise<ChunkStream> {
    const { token, turn } = await this.#open(call);
    try {
      if (!turn) throw new FollowError(404, TOO_LATE);
      for (const { fields } of answers.filter((answer) => answer.fields)) {
        // 409: another answer came first, and the stream will show that one.
        await this.#ask(call, "answer", { body: { turn: turn.id, ...fields } }).catch((error) => {
          if (error.status !== 409) throw error;
        });
      }
    } catch (error) {
      // Showing the turn again would run `onToolCall` again, whose output would be refused again.
      if (!hasOutput(answers) || !turn) this.#recover(call, error, true);
      throw error;
    }
    this.#leaveClosedView(this.#activity(call.chatId));
    const own = answers.map(({ chunk }) => chunk);
    return this.#view(call, { token, id: turn.id }, turn.answered, own);
  }

  /** After a failed request, shows the chat as it is, and goes on following its turn. */
  #recover(call: ChatCall, error: unknown, isOutdated: boolean): void {
    const activity = this.#activity(call.chatId);
    const turn = activity.follower?.openTurn;
    if (turn && error instanceof Error) activity.refusal = { turn, errorText: error.message };
    if (turn || isOutdated) void activity.follower?.update(true);
  }

  #view(
    call: ChatCall,
    turn: StartedTurn,
    answered: readonly ChatChunk[],
    own: readonly ChatChunk[] = [],
  ) {
    const activity = this.#activity(call.chatId);
    const { id, token } = turn;
    const reading = new AbortController();
    const { signal } = reading;
    const disconnect = () => reading.abort();
    for (const end of [call.abortSignal, activity.follower?.signal]) {
      if (end?.aborted) disconnect();
      end?.addEventListener("abort", disconnect, { signal });
    }
    activity.busy.add(reading);
    activity.shown.addTurn(id);
    activity.answered = [...own, ...answered];
    activity.follower?.know(id, false);
    const tokens = this.#tokens(call, signal, token);
    const query = { stream: CHAT_STREAM, id };
    activity.lastView = new TurnView({
      // Unlike `followStream`, this does not start over after lost events: the chat is reloaded.
      events: readerOfFrames(() => subscribe(this.#options.api, tokens, query, { signal })),
      answered: activity.answered,
      own,
      shownParts: activity.lastView?.addingParts,
      disconnect,
      isFollowed: () => activity.follower !== undefined,
      lastChunks: () => {
        const { refusal } = activity;
        activity.refusal = undefined;
        return refusal?.turn === id ? [{ type: "error", errorText: refusal.errorText }] : [];
      },
      onClosed: () => this.#release(activity, reading),
      onOutdated: (hasEnded) => {
        if (hasEnded) activity.follower?.know(id, true);
        void activity.follower?.update(true);
      },
    });
    return activity.lastView.stream as ChunkStream;
  }

  #leaveClosedView({ lastView }: ChatActivity): void {
    if (lastView?.isClosed) lastView.disconnect();
  }

  async #whileBusy<Result>(activity: ChatActivity, work: () => Promise<Result>): Promise<Result> {
    const token = {};
    activity.busy.add(token);
    try {
      return await work();
    } finally {
      this.#release(activity, token);
    }
  }

  #release(activity: ChatActivity, token: object): void {
    if (activity.busy.delete(token)) void activity.follower?.update();
  }

  #activity(chatId: string): ChatActivity {
    return this.#chats.get(chatId) ?? this.#adopt(chatId);
  }

  /** Makes this the chat's transport. `found` may come from the transport of an earlier render. */
  #adopt(chatId: string, found = this.#chats.get(chatId)): ChatActivity {
    const activity = found ?? createActivity(chatId, this.#options);
    activity.options = this.#options;
    this.#chats.set(chatId, activity);
    shareActivity(activity);
    return activity;
  }

  /** Each new token passes `authorize` again. */
  #tokens(call: ChatCall, signal: AbortSignal, first?: string): () => Promise<string> {
    const unused = first === undefined ? [] : [first];
    return async () =>
      unused.pop() ?? (await this.#ask<StartedTurn>(call, "token", { signal })).token;
  }

  #open(call: ChatCall): Promise<OpenedChat> {
    return this.#ask(call, "open", { signal: call.abortSignal });
  }

  async #ask<Answer>(call: ChatCall, action: string, request: Partial<ChatRequest>) {
    const { api, headers } = this.#chats.get(call.chatId)?.options ?? this.#options;
    const own = typeof headers === "function" ? await headers() : headers;
    const query = { chat: call.chatId, action };
    return askChat<Answer>(api, { ...request, query, headers: [own, call.headers] });
  }
}
