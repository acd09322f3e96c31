/** Shows one turn in `useChat`: a stream of chunks until the turn ends or needs a person. */

import { type ChatChunk, ChatLog } from "./chat-stream.ts";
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
  /** Responses to approvals that are known to be in the stream, or on their way there. */
  readonly answered: readonly ChatChunk[];
  /** Whether the page already shows the turn up to the pause for these approvals. */
  readonly continues: boolean;
  /** Whether somebody loads the chat again when the page is outdated. */
  isFollowed(): boolean;
  /** What the page gets after all other chunks. */
  lastChunks(): readonly ChatChunk[];
  /** The page gets no more chunks. */
  onClosed(): void;
  /** The turn has ended, or has gone on in a way that the page cannot be told in chunks. */
  onOutdated(hasEnded: boolean): void;
  /** Ends `events`. */
  disconnect(): void;
}

/** One reading of a turn's stream. */
export class TurnView {
  readonly stream: ReadableStream<ChatChunk>;
  readonly #reading: TurnReading;
  readonly #answered: Map<unknown, ChatChunk>;
  /** The approvals that were requested, and have no response in the stream so far. */
  readonly #open = new Set<unknown>();
  #page: ReadableStreamDefaultController<ChatChunk> | undefined;
  #batch: ChatChunk[] = [];
  #skips: boolean;

  constructor(reading: TurnReading) {
    this.#reading = reading;
    this.#answered = new Map(reading.answered.map((chunk) => [chunk.approvalId, chunk]));
    this.#skips = reading.continues;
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
      .catch((error) => this.#lose(error))
      .finally(() => {
        this.#close([INTERRUPTED]);
        reading.disconnect();
        reading.onClosed();
      });
  }

  async #read(): Promise<void> {
    const { events, isFollowed, onOutdated } = this.#reading;
    const log = new ChatLog();
    for await (const event of events) {
      const chunks = log.add(event);
      if (!chunks && this.#page && !this.#skips) return this.#lose(new Error(OUTDATED), true);
      // A tool that has failed beside a waiting one loses its data parts during the wait.
      if (!this.#page && event.type === "reset" && chunks?.length !== 0) return onOutdated(false);
      for (const chunk of chunks ?? []) {
        if (this.#page) this.#show(chunk);
        else if (chunk.type === "tool-approval-response" && !this.#answered.has(chunk.approvalId)) {
          return onOutdated(false);
        }
      }
      if (!this.#page && !isFollowed()) return;
    }
    if (!events.ended) return;
    const hasFailed = events.ended === "failed" || events.ended === "expired";
    const isShown = this.#page !== undefined;
    if (events.ended === "succeeded") this.#close([]);
    if (hasFailed) this.#close([{ type: "error", errorText: TURN_FAILED }]);
    onOutdated(isShown);
  }

  #show(chunk: ChatChunk): void {
    if (chunk.type === "tool-approval-request") this.#open.add(chunk.approvalId);
    if (chunk.type === "tool-approval-response") this.#open.delete(chunk.approvalId);
    if (!this.#skips) this.#send(chunk);
    if (chunk.type !== "finish") return;
    const known = [...this.#open].flatMap((id) => this.#answered.get(id) ?? []);
    if (known.length > 0) this.#skips = false;
    if (this.#skips || known.length === this.#open.size) return;
    this.#close(known);
    this.#reading.onClosed();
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
  #lose(error: Error & { status?: number }, isOutdated = false): void {
    const canReload = isOutdated || error.status === 404 || error.status === 410;
    if (canReload && this.#reading.isFollowed()) this.#reading.onOutdated(false);
    else this.#close([{ type: "error", errorText: error.message }]);
  }
}
