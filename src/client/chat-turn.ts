/**
 * Reads the stream of one *turn*, the task that replies to a user's message, and passes its chunks
 * to the AI SDK's `useChat` in the browser ("the page"). A turn may pause for *answers*: approvals,
 * and outputs of browser tools. With one approval, it goes like this:
 *
 * 1. A reader is `forwarding` chunks. At the pause it closes the page's stream, so that the SDK can
 *    collect the answer.
 * 2. If a `ChatFollower` keeps the chat in sync, the reader goes on `watching`, to notice an answer
 *    from another tab.
 * 3. The page sends its answer. A new reader begins at the turn's start, is `skipping` up to that
 *    pause, which the page already shows, and then forwards the rest.
 *
 * A *group* (an event's `part`) is the chunks that a `reset` event discards when work is retried.
 */

import { OpenCalls } from "./chat-calls.ts";
import { isDataOrMetadata } from "./chat-parts.ts";
import { browserCallsIn, type ChatChunk, ChatLog, isResult, subjectOf } from "./chat-stream.ts";
import { waitOrAbort } from "./events.ts";
import type { StreamEvent, StreamReader } from "./follow-task.ts";

/** A generic message, because the server never sends the text of a task's error to a browser. */
export const TURN_FAILED = "The assistant could not finish its answer. Try again.";

const OUTDATED = "The answer has changed. Reload the page.";
/** Keeps the SDK from answering the end of a stream with another request. */
const INTERRUPTED = { type: "finish", finishReason: "interrupted" };

/** How to read a turn. */
export interface TurnReaderOptions {
  readonly events: StreamReader;
  /** Answers that are known to be in the stream, or on their way there. */
  readonly serverAnswers: readonly ChatChunk[];
  /** The answers that the page has just given. It already shows the turn up to their pause. */
  readonly justSent: readonly ChatChunk[];
  /** The previous reader's `groupsWithData`, to detect a reset between the two readers. */
  readonly previousGroupsWithData?: ReadonlySet<string> | undefined;
  /** Whether the chat has a `ChatFollower`, which reloads it when the page is outdated. */
  isFollowed(): boolean;
  /** What the page gets after all other chunks. */
  lastChunks(): readonly ChatChunk[];
  /** The page gets no more chunks, and the chat may be loaded again. */
  onClosed(): void;
  /** The turn has ended, or has changed in a way that only a reload can show. */
  onOutdated(hasShownEnd: boolean): void;
  /** Ends `events`. */
  disconnect(): void;
}

/** One pass over a turn's stream. It may go on after `stream` has closed, to notice changes. */
export class TurnReader {
  readonly stream: ReadableStream<ChatChunk>;
  /** The turn's tool calls that have no result yet. */
  readonly calls: OpenCalls = new OpenCalls();
  /** The groups whose data parts or metadata the page shows. */
  readonly groupsWithData: Set<string> = new Set();
  readonly #options: TurnReaderOptions;
  /** The answers that the server is known to have, by the id of their approval or tool call. */
  readonly #knownAnswers: Map<unknown, ChatChunk>;
  /** The ids of the approvals and tool calls whose answers have not appeared in the stream yet. */
  readonly #awaitedIds = new Set<unknown>();
  /** The controller of `stream`; `undefined` once that stream is closed or cancelled. */
  #controller: ReadableStreamDefaultController<ChatChunk> | undefined;
  /** The chunks that the next `#flush` passes to the page. */
  #batch: ChatChunk[] = [];
  #isSkipping: boolean;

  constructor(options: TurnReaderOptions) {
    this.#options = options;
    this.#knownAnswers = new Map(options.serverAnswers.map((chunk) => [subjectOf(chunk), chunk]));
    this.#isSkipping = options.justSent.length > 0;
    this.stream = new ReadableStream({
      start: (page) => {
        this.#controller = page;
      },
      cancel: () => {
        this.#controller = undefined;
        options.disconnect();
      },
    });
    void this.#read()
      .catch((error) => this.#fail(error))
      .finally(() => {
        this.#close([INTERRUPTED]);
        options.disconnect();
        options.onClosed();
      });
  }

  /** Whether the page gets no more chunks. */
  get isClosed(): boolean {
    return this.#controller === undefined;
  }

  disconnect(): void {
    this.#options.disconnect();
  }

  get #mode(): "skipping" | "forwarding" | "watching" {
    if (this.isClosed) return "watching";
    return this.#isSkipping ? "skipping" : "forwarding";
  }

  async #read(): Promise<void> {
    const { events, isFollowed, onOutdated } = this.#options;
    const log = new ChatLog();
    for await (const event of events) {
      const chunks = log.add(event);
      // A reset has discarded more than the SDK can take back.
      if (!chunks && this.#mode === "forwarding") return this.#fail(new Error(OUTDATED), true);
      if (this.#handle(event, chunks) === "outdated") return onOutdated(false);
      if (this.#mode === "watching" && !isFollowed()) return;
    }
    if (!events.ended) return;
    const hasFailed = events.ended === "failed" || events.ended === "expired";
    const showsEnd = !this.isClosed;
    if (events.ended === "succeeded") this.#close([]);
    if (hasFailed) this.#close([{ type: "error", errorText: TURN_FAILED }]);
    onOutdated(showsEnd);
  }

  /** Handles the chunks of one event, and returns whether the page is still up to date. */
  #handle(event: StreamEvent, chunks: ChatChunk[] | undefined): "current" | "outdated" {
    if (this.#mode === "watching") {
      // This happens when one tool fails while another waits: its data parts are discarded.
      if (event.type === "reset" && chunks?.length !== 0) return "outdated";
    } else if (event.type === "reset") this.groupsWithData.delete(event.part);
    else if (chunks?.some(isDataOrMetadata)) this.groupsWithData.add(event.part);
    const wasSkipping = this.#isSkipping;
    for (const chunk of chunks ?? []) {
      // A pause among these chunks may close the page's stream.
      if (this.#mode !== "watching") this.#process(chunk);
      else if (this.#isAnswer(chunk) && !this.#knownAnswers.has(subjectOf(chunk)))
        return "outdated";
    }
    const hasReachedPause = wasSkipping && !this.#isSkipping;
    return hasReachedPause && this.#hasMissedReset() ? "outdated" : "current";
  }

  /** Whether the page answered so quickly that the previous reader missed the reset of a group. */
  #hasMissedReset(): boolean {
    const { previousGroupsWithData: previous = [], isFollowed } = this.#options;
    return isFollowed() && [...previous].some((group) => !this.groupsWithData.has(group));
  }

  #isAnswer(chunk: ChatChunk): boolean {
    const isOutput = isResult(chunk) && this.#awaitedIds.has(chunk.toolCallId);
    return isOutput || chunk.type === "tool-approval-response";
  }

  /** Tracks which answers are outstanding, and forwards a chunk unless it is being skipped. */
  #process(chunk: ChatChunk): void {
    if (chunk.type === "tool-approval-request") this.#awaitedIds.add(chunk.approvalId);
    if (this.#isAnswer(chunk)) this.#awaitedIds.delete(subjectOf(chunk));
    const browserCallIds = browserCallsIn(chunk).map(({ toolCallId }) => toolCallId);
    for (const id of browserCallIds) this.#awaitedIds.add(id);
    const isForwarded = !this.#isSkipping;
    for (const each of this.calls.add(chunk)) if (isForwarded) this.#enqueue(each);
    // A `finish` chunk marks a pause or the end.
    if (chunk.type !== "finish") return;
    const isAnsweredPause = this.#options.justSent.some((each) =>
      this.#awaitedIds.has(subjectOf(each)),
    );
    if (isAnsweredPause) this.#isSkipping = false;
    if (this.#isSkipping) return;
    if (isForwarded && browserCallIds.length > 0) void this.#requestOutputs(browserCallIds);
    else this.#closeIfWaiting([]);
  }

  /** Lets the page run the browser tools that a pause requests, unless their outputs exist. */
  async #requestOutputs(toolCallIds: readonly string[]): Promise<void> {
    // Yield first: in a replay, outputs that another tab has sent may be the very next events.
    await waitOrAbort(0);
    const open = toolCallIds.filter((id) => this.#awaitedIds.has(id));
    if (open.length > 0) this.#closeIfWaiting(open.filter((id) => !this.#knownAnswers.has(id)));
  }

  /**
   * Closes the page's stream if an answer is still missing. Say the turn waits for the calls a and
   * b, and the server has a's output. Then the stream ends with that output, and with the chunk
   * that makes the SDK run b.
   */
  #closeIfWaiting(callIdsToRun: readonly string[]): void {
    const answers = [...this.#awaitedIds].flatMap((id) => this.#knownAnswers.get(id) ?? []);
    if (answers.length === this.#awaitedIds.size) return;
    const hasCalls = [...this.#awaitedIds].some((id) => this.calls.request(id));
    const callsToRun = callIdsToRun.flatMap((id) => this.calls.request(id) ?? []);
    this.#close([...answers, ...(hasCalls ? this.calls.denials() : []), ...callsToRun]);
    // While tool calls are open, allow no reload: it would drop unsent outputs and rerun the calls.
    if (!hasCalls) this.#options.onClosed();
  }

  /** Merges deltas that arrive together, so that a replay does not render each word. */
  #enqueue(chunk: ChatChunk): void {
    const last = this.#batch.at(-1);
    if (!last) void waitOrAbort(0).then(() => this.#flush());
    const isDelta = chunk.type === "text-delta" || chunk.type === "reasoning-delta";
    if (isDelta && last?.type === chunk.type && last.id === chunk.id) {
      this.#batch.splice(-1, 1, { ...last, ...chunk, delta: `${last.delta}${chunk.delta}` });
    } else this.#batch.push(chunk);
  }

  #flush(): void {
    for (const chunk of this.#batch) this.#controller?.enqueue(chunk);
    this.#batch = [];
  }

  /** Sends the queued chunks and `last`, and closes the page's stream. */
  #close(last: readonly ChatChunk[]): void {
    this.#batch.push(...last, ...(this.#controller ? this.#options.lastChunks() : []));
    this.#flush();
    this.#controller?.close();
    this.#controller = undefined;
  }

  /**
   * Reports an error to the page. A followed chat is reloaded instead if that helps: when the page
   * is outdated, the turn was removed (404), or the stream's cursor is refused (410).
   */
  #fail(error: Error & { status?: number }, isOutdated = false): void {
    const canReload = isOutdated || error.status === 404 || error.status === 410;
    if (canReload && this.#options.isFollowed()) this.#options.onOutdated(false);
    else this.#close([{ type: "error", errorText: error.message }]);
  }
}
