/**
 * Streams one turn to `useChat` until the turn ends, or pauses for an approval or a browser tool.
 * After the page has answered, a new view reads the turn from its start, and skips to that pause.
 */

import { OpenCalls } from "./chat-calls.ts";
import { isAddition } from "./chat-parts.ts";
import { browserCallsIn, type ChatChunk, ChatLog, isResult, subjectOf } from "./chat-stream.ts";
import { waitOrAbort } from "./events.ts";
import type { StreamReader } from "./follow-task.ts";

/** The feed never tells a page the text of an error. */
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
  /** The `addingParts` of the view that has shown the turn up to that pause. */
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
  readonly calls: OpenCalls = new OpenCalls();
  /** The parts of the stream whose data parts or metadata the page shows. */
  readonly addingParts: Set<string> = new Set();
  readonly #reading: TurnReading;
  readonly #answered: Map<unknown, ChatChunk>;
  /** The approvals and outputs that were requested, and are not in the stream so far. */
  readonly #unanswered = new Set<unknown>();
  #page: ReadableStreamDefaultController<ChatChunk> | undefined;
  #batch: ChatChunk[] = [];
  #isSkipping: boolean;

  constructor(reading: TurnReading) {
    this.#reading = reading;
    this.#answered = new Map(reading.answered.map((chunk) => [subjectOf(chunk), chunk]));
    this.#isSkipping = reading.own.length > 0;
    this.stream = new ReadableStream({
      start: (page) => {
        this.#page = page;
      },
      cancel: () => {
        this.#page = undefined;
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
    return this.#page === undefined;
  }

  disconnect(): void {
    this.#reading.disconnect();
  }

  async #read(): Promise<void> {
    const { events, isFollowed, onOutdated } = this.#reading;
    const log = new ChatLog();
    for await (const event of events) {
      const chunks = log.add(event);
      if (!chunks && this.#page && !this.#isSkipping) return this.#fail(new Error(OUTDATED), true);
      // A tool that has failed beside a waiting one loses its data parts during the wait.
      if (!this.#page && event.type === "reset" && chunks?.length !== 0) return onOutdated(false);
      if (this.#page && event.type === "reset") this.addingParts.delete(event.part);
      else if (this.#page && chunks?.some(isAddition)) this.addingParts.add(event.part);
      const wasSkipping = this.#isSkipping;
      for (const chunk of chunks ?? []) {
        if (this.#page) this.#show(chunk);
        else if (this.#isAnswer(chunk) && !this.#answered.has(subjectOf(chunk))) {
          return onOutdated(false);
        }
      }
      if (wasSkipping && !this.#isSkipping && this.#hasMissedReset()) return onOutdated(false);
      if (!this.#page && !isFollowed()) return;
    }
    if (!events.ended) return;
    const hasFailed = events.ended === "failed" || events.ended === "expired";
    const isShown = this.#page !== undefined;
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

  #show(chunk: ChatChunk): void {
    if (chunk.type === "tool-approval-request") this.#unanswered.add(chunk.approvalId);
    if (this.#isAnswer(chunk)) this.#unanswered.delete(subjectOf(chunk));
    const asked = browserCallsIn(chunk).map(({ toolCallId }) => toolCallId);
    for (const id of asked) this.#unanswered.add(id);
    const isNew = !this.#isSkipping;
    for (const each of this.calls.add(chunk)) if (isNew) this.#send(each);
    if (chunk.type !== "finish") return;
    if (this.#reading.own.some((each) => this.#unanswered.has(subjectOf(each))))
      this.#isSkipping = false;
    if (this.#isSkipping) return;
    if (isNew && asked.length > 0) void this.#requestOutputs(asked);
    else this.#pause([]);
  }

  async #requestOutputs(toolCallIds: readonly string[]): Promise<void> {
    // A page that is catching up is about to read the outputs that another one has sent.
    await waitOrAbort(0);
    const open = toolCallIds.filter((id) => this.#unanswered.has(id));
    if (open.length > 0) this.#pause(open.filter((id) => !this.#answered.has(id)));
  }

  /** Ends the page's stream if an answer is missing, and lets the page run these calls. */
  #pause(toolCallIds: readonly string[]): void {
    const answers = [...this.#unanswered].flatMap((id) => this.#answered.get(id) ?? []);
    if (answers.length === this.#unanswered.size) return;
    const hasCalls = [...this.#unanswered].some((id) => this.calls.request(id));
    const requests = toolCallIds.flatMap((id) => this.calls.request(id) ?? []);
    this.#close([...answers, ...(hasCalls ? this.calls.denials() : []), ...requests]);
    // Loading the chat would drop the outputs that are not sent yet, and run their calls again.
    if (!hasCalls) this.#reading.onClosed();
  }

  /** Joins the deltas that arrive together, so that a reload does not render each word. */
  #send(chunk: ChatChunk): void {
    const last = this.#batch.at(-1);
    if (!last) void waitOrAbort(0).then(() => this.#flush());
    const isDelta = chunk.type === "text-delta" || chunk.type === "reasoning-delta";
    if (isDelta && last?.type === chunk.type && last.id === chunk.id) {
      this.#batch.splice(-1, 1, { ...last, ...chunk, delta: `${last.delta}${chunk.delta}` });
    } else this.#batch.push(chunk);
  }

  #flush(): void {
    for (const chunk of this.#batch) this.#page?.enqueue(chunk);
    this.#batch = [];
  }

  #close(last: readonly ChatChunk[]): void {
    this.#batch.push(...last, ...(this.#page ? this.#reading.lastChunks() : []));
    this.#flush();
    this.#page?.close();
    this.#page = undefined;
  }

  /** If the turn was removed (404) or its cursor is refused (410), the chat has what is left. */
  #fail(error: Error & { status?: number }, isOutdated = false): void {
    const canReload = isOutdated || error.status === 404 || error.status === 410;
    if (canReload && this.#reading.isFollowed()) this.#reading.onOutdated(false);
    else this.#close([{ type: "error", errorText: error.message }]);
  }
}
