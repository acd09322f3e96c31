/**
 * Reads the stream of one *turn*, the task that answers a user's message, and passes its chunks to
 * the AI SDK's `useChat` in the browser ("the page").
 *
 * Normally a `TurnView` forwards chunks until the turn ends. If the turn pauses for an *answer*,
 * which is an approval or a browser tool's output, the view closes the page's stream so that the
 * SDK can collect the answer. If the chat is followed, the view keeps reading to notice an answer
 * from another tab. After the page has answered, a new view reads the turn from its start, and
 * skips everything up to that pause, because the page already shows it.
 *
 * A *part* of the stream is a group of chunks that a `reset` event discards when work is retried.
 */

import { OpenCalls } from "./chat-calls.ts";
import { isAddition } from "./chat-parts.ts";
import { browserCallsIn, type ChatChunk, ChatLog, isResult, subjectOf } from "./chat-stream.ts";
import { waitOrAbort } from "./events.ts";
import type { StreamReader } from "./follow-task.ts";

/** A generic message, because the server never sends the text of a task's error to a browser. */
export const TURN_FAILED = "The assistant could not finish its answer. Try again.";

const OUTDATED = "The answer has changed. Reload the page.";
/** Keeps the SDK from answering the end of a stream with another request. */
const INTERRUPTED = { type: "finish", finishReason: "interrupted" };

/** How to read a turn. */
export interface TurnReading {
  readonly events: StreamReader;
  /** Answers that are known to be in the stream, or on their way there. */
  readonly answered: readonly ChatChunk[];
  /** The answers that the page has just given. It already shows the turn up to their pause. */
  readonly own: readonly ChatChunk[];
  /** The previous view's `addingParts`, to detect a reset that happened between the two views. */
  readonly shownParts?: ReadonlySet<string> | undefined;
  /** Whether a `ChatFollower` reloads the chat when the page is outdated. */
  isFollowed(): boolean;
  /** What the page gets after all other chunks. */
  lastChunks(): readonly ChatChunk[];
  /** The page gets no more chunks, and the chat may be loaded again. */
  onClosed(): void;
  /** The turn has ended, or has changed in a way that only a reload can show. */
  onOutdated(hasEnded: boolean): void;
  /** Ends `events`. */
  disconnect(): void;
}

/** One pass over a turn's stream. It may go on after `stream` has closed, to notice changes. */
export class TurnView {
  readonly stream: ReadableStream<ChatChunk>;
  /** The turn's tool calls that have no result yet. */
  readonly calls: OpenCalls = new OpenCalls();
  /** The parts of the stream whose data parts or metadata the page shows. */
  readonly addingParts: Set<string> = new Set();
  readonly #reading: TurnReading;
  /** The answers that the server is known to have, by the id of their approval or tool call. */
  readonly #answered: Map<unknown, ChatChunk>;
  /** The approvals and outputs that were requested, and are not in the stream so far. */
  readonly #unanswered = new Set<unknown>();
  /** The controller of `stream`; `undefined` once that stream is closed or cancelled. */
  #controller: ReadableStreamDefaultController<ChatChunk> | undefined;
  /** The chunks that the next `#flush` passes to the page. */
  #batch: ChatChunk[] = [];
  /** True until the view reaches the pause that the page has just answered. */
  #isSkipping: boolean;

  constructor(reading: TurnReading) {
    this.#reading = reading;
    this.#answered = new Map(reading.answered.map((chunk) => [subjectOf(chunk), chunk]));
    this.#isSkipping = reading.own.length > 0;
    this.stream = new ReadableStream({
      start: (page) => {
        this.#controller = page;
      },
      cancel: () => {
        this.#controller = undefined;
        reading.disconnect();
      },
    });
    void this.#read()
      .catch((error) => this.#fail(error))
      .finally(() => {
        this.#close([INTERRUPTED]);
        reading.disconnect();
        reading.onClosed();
      });
  }

  /** Whether the page gets no more chunks. */
  get isClosed(): boolean {
    return this.#controller === undefined;
  }

  disconnect(): void {
    this.#reading.disconnect();
  }

  async #read(): Promise<void> {
    const { events, isFollowed, onOutdated } = this.#reading;
    const log = new ChatLog();
    for await (const event of events) {
      const chunks = log.add(event);
      // No chunks: a reset has discarded more than the SDK can take back.
      if (!chunks && this.#controller && !this.#isSkipping)
        return this.#fail(new Error(OUTDATED), true);
      // A reset after the page's stream has closed needs a reload. It happens when one tool fails
      // while another waits: the failed tool's data parts are discarded during the wait.
      if (!this.#controller && event.type === "reset" && chunks?.length !== 0)
        return onOutdated(false);
      if (this.#controller && event.type === "reset") this.addingParts.delete(event.part);
      else if (this.#controller && chunks?.some(isAddition)) this.addingParts.add(event.part);
      const wasSkipping = this.#isSkipping;
      for (const chunk of chunks ?? []) {
        if (this.#controller) this.#show(chunk);
        else if (this.#isAnswer(chunk) && !this.#answered.has(subjectOf(chunk))) {
          return onOutdated(false);
        }
      }
      if (wasSkipping && !this.#isSkipping && this.#hasMissedReset()) return onOutdated(false);
      if (!this.#controller && !isFollowed()) return;
    }
    if (!events.ended) return;
    const hasFailed = events.ended === "failed" || events.ended === "expired";
    const isShown = this.#controller !== undefined;
    if (events.ended === "succeeded") this.#close([]);
    if (hasFailed) this.#close([{ type: "error", errorText: TURN_FAILED }]);
    onOutdated(isShown);
  }

  /** Whether the page answered so quickly that the previous view missed the reset of a part. */
  #hasMissedReset(): boolean {
    const { shownParts = [], isFollowed } = this.#reading;
    return isFollowed() && [...shownParts].some((part) => !this.addingParts.has(part));
  }

  #isAnswer(chunk: ChatChunk): boolean {
    const isOutput = isResult(chunk) && this.#unanswered.has(chunk.toolCallId);
    return isOutput || chunk.type === "tool-approval-response";
  }

  /** Tracks which answers are outstanding, and forwards a chunk unless it is being skipped. */
  #show(chunk: ChatChunk): void {
    if (chunk.type === "tool-approval-request") this.#unanswered.add(chunk.approvalId);
    if (this.#isAnswer(chunk)) this.#unanswered.delete(subjectOf(chunk));
    const asked = browserCallsIn(chunk).map(({ toolCallId }) => toolCallId);
    for (const id of asked) this.#unanswered.add(id);
    const isNew = !this.#isSkipping;
    for (const each of this.calls.add(chunk)) if (isNew) this.#send(each);
    // A `finish` chunk marks a pause or the end. Skipping ends at the pause just answered.
    if (chunk.type !== "finish") return;
    if (this.#reading.own.some((each) => this.#unanswered.has(subjectOf(each))))
      this.#isSkipping = false;
    if (this.#isSkipping) return;
    if (isNew && asked.length > 0) void this.#requestOutputs(asked);
    else this.#pause([]);
  }

  /** Lets the page run the browser tools that a pause requests, unless their outputs exist. */
  async #requestOutputs(toolCallIds: readonly string[]): Promise<void> {
    // Yield first: in a replay, outputs that another tab has sent may be the very next events.
    await waitOrAbort(0);
    const open = toolCallIds.filter((id) => this.#unanswered.has(id));
    if (open.length > 0) this.#pause(open.filter((id) => !this.#answered.has(id)));
  }

  /**
   * If any answer is still missing, closes the page's stream, ending it with the known answers and
   * with the chunks that make the SDK run the given tool calls.
   */
  #pause(toolCallIds: readonly string[]): void {
    const answers = [...this.#unanswered].flatMap((id) => this.#answered.get(id) ?? []);
    if (answers.length === this.#unanswered.size) return;
    const hasCalls = [...this.#unanswered].some((id) => this.calls.request(id));
    const requests = toolCallIds.flatMap((id) => this.calls.request(id) ?? []);
    this.#close([...answers, ...(hasCalls ? this.calls.denials() : []), ...requests]);
    // While tool calls are open, allow no reload: it would drop unsent outputs and rerun the calls.
    if (!hasCalls) this.#reading.onClosed();
  }

  /**
   * Queues a chunk. Deltas that arrive together are merged, so a replay does not render each word.
   */
  #send(chunk: ChatChunk): void {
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
    this.#batch.push(...last, ...(this.#controller ? this.#reading.lastChunks() : []));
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
    if (canReload && this.#reading.isFollowed()) this.#reading.onOutdated(false);
    else this.#close([{ type: "error", errorText: error.message }]);
  }
}
