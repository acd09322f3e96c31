/**
 * The browser's side of a durable chat: a transport that connects the AI SDK's `useChat` with the
 * server's `createChatHandler`. It does not import the SDK.
 *
 * When the user sends a message, the transport posts it, and the server starts a *turn*: the
 * workflow that answers the message. The transport then opens a *view* (`TurnView`), which reads
 * the turn's stream and passes the chunks to the SDK. If the turn pauses for an approval or a
 * browser tool, the view closes the SDK's stream. The SDK later sends the *answers*, and a new view
 * continues.
 *
 * `follow` adds a *follower* (`ChatFollower`), which reloads the chat when it changes on the
 * server. All state of a chat is in its *activity* (`ChatActivity`), which outlives this object
 * because a component may create a new transport in each render.
 */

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

/**
 * A stream of the SDK's `UIMessageChunk`s. That type is in an optional package, so `never` stands
 * in for it, being assignable to any type.
 */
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
    await this.#request({ chatId }, "stop", { body: {} });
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
    // Stop the previous view, except when sending a tool's output: if the server refuses the
    // output, that view must still be reading to notice an output from another tab.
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
      // A message was sent during the load, and that send shows its own turn.
      if (sends !== activity.sends) return null;
      activity.follower?.show(opened);
      const { token, turn } = opened;
      if (turn?.failed) throw new Error(TURN_FAILED);
      return !turn || turn.ended
        ? null
        : this.#openView(call, { token, id: turn.id }, turn.answered);
    });
  }

  /** Sends a new, edited or regenerated user message, and returns the stream of its turn. */
  async #send(call: SendCall, message: { id: string } | undefined): Promise<ChunkStream> {
    const activity = this.#activity(call.chatId);
    const regenerates = call.trigger === "regenerate-message";
    const rewrites = regenerates || call.messageId !== undefined;
    // The SDK has removed the later messages. An answer that is still streaming would reappear.
    if (rewrites) activity.lastView?.disconnect();
    try {
      const { action, ...rewrite } = rewrites
        ? rewriteOf(await this.#openForEdit(call, message), message?.id, regenerates)
        : { action: "send" };
      const body = { message, body: call.body, ...rewrite };
      const turn = await this.#request<StartedTurn>(call, action, { body });
      if (message) activity.shown.addQuestion(message.id);
      return this.#openView(call, turn, []);
    } catch (error) {
      if (rewrites && error instanceof FollowError) activity.editError = error.message;
      this.#recover(call, error, rewrites);
      throw error;
    }
  }

  /**
   * Loads the chat before an edit, which deletes everything after `message`.
   *
   * @throws FollowError if that would delete messages that the user has not been shown.
   */
  async #openForEdit(call: SendCall, message: { id: string } | undefined): Promise<OpenedChat> {
    const { shown, follower } = this.#activity(call.chatId);
    const opened = await this.#open(call);
    if (!message || shown.covers(opened, message.id)) return opened;
    throw new FollowError(409, follower ? CHAT_CHANGED : NOT_SHOWN);
  }

  /** Sends approvals and tool outputs to the waiting turn, and returns the rest of its stream. */
  async #answer(call: SendCall, answers: readonly PageAnswer[]): Promise<ChunkStream> {
    const { token, turn } = await this.#open(call);
    try {
      if (!turn) throw new FollowError(404, TOO_LATE);
      for (const { fields } of answers.filter((answer) => answer.fields)) {
        // 409: another answer came first, and the stream will show that one.
        await this.#request(call, "answer", { body: { turn: turn.id, ...fields } }).catch(
          (error) => {
            if (error.status !== 409) throw error;
          },
        );
      }
    } catch (error) {
      // Showing the turn again would run `onToolCall` again, whose output would be refused again.
      if (!hasOutput(answers) || !turn) this.#recover(call, error, true);
      throw error;
    }
    this.#leaveClosedView(this.#activity(call.chatId));
    const own = answers.map(({ chunk }) => chunk);
    return this.#openView(call, { token, id: turn.id }, turn.answered, own);
  }

  /**
   * After a failed request, has the follower reload the chat if it is outdated or has a running
   * turn. In the latter case the error is kept, to be reported again after the turn's chunks.
   */
  #recover(call: ChatCall, error: unknown, isOutdated: boolean): void {
    const activity = this.#activity(call.chatId);
    const turn = activity.follower?.openTurn;
    if (turn && error instanceof Error) activity.refusal = { turn, errorText: error.message };
    if (turn || isOutdated) void activity.follower?.update(true);
  }

  /**
   * Starts reading a turn, and returns the stream for the SDK. `answered` are the answers that the
   * server already had, and `own` are those that this browser has just sent.
   */
  #openView(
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

  /** Disconnects the last view if it has closed the SDK's stream and only watches for changes. */
  #leaveClosedView({ lastView }: ChatActivity): void {
    if (lastView?.isClosed) lastView.disconnect();
  }

  /** Runs `work` with the chat marked as busy, which postpones the follower's reloads. */
  async #whileBusy<Result>(activity: ChatActivity, work: () => Promise<Result>): Promise<Result> {
    const token = {};
    activity.busy.add(token);
    try {
      return await work();
    } finally {
      this.#release(activity, token);
    }
  }

  /** Removes one busy marker, and lets the follower make a postponed reload. */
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

  /**
   * Returns a function that supplies feed tokens: `first` if given, and then new ones from the
   * server, which runs `authorize` again for each.
   */
  #tokens(call: ChatCall, signal: AbortSignal, first?: string): () => Promise<string> {
    const unused = first === undefined ? [] : [first];
    return async () =>
      unused.pop() ?? (await this.#request<StartedTurn>(call, "token", { signal })).token;
  }

  /** Loads the chat's messages and its newest turn. */
  #open(call: ChatCall): Promise<OpenedChat> {
    return this.#request(call, "open", { signal: call.abortSignal });
  }

  async #request<Answer>(call: ChatCall, action: string, request: Partial<ChatRequest>) {
    const { api, headers } = this.#chats.get(call.chatId)?.options ?? this.#options;
    const own = typeof headers === "function" ? await headers() : headers;
    const query = { chat: call.chatId, action };
    return askChat<Answer>(api, { ...request, query, headers: [own, call.headers] });
  }
}
