/**
 * Writes the assistant's message of one `runAgent` call to the task's streams, and reads it back so
 * that it can be saved. A message travels as chunks: the AI SDK's UI events, such as `text-delta`.
 *
 * Normally all chunks go to the chat's stream, which browsers read. That stream is also the source
 * for the saved message: it has what tools wrote before a crash, in the order that browsers saw,
 * and nothing from a step's discarded tries.
 *
 * Chunks that belong to the message but must not reach browsers go to a second stream:
 *
 * - With `sendReasoning: false`, the model's reasoning. A placeholder marks its position.
 * - With `stream: false`, "the app's chunks", which user code adds with `messageWriter`. The
 *   model's chunks are then not written at all, and come from `loopChunks`: the list that the
 *   agent's loop keeps in memory, and rebuilds in each replay.
 */

import { isAddition, isReasoning, isTransient, unpacked } from "../client/chat-parts.ts";
import { CHAT_STREAM, type ChatChunk, chatChunks, piecesOf } from "../client/chat-stream.ts";
import type { StreamEvent, StreamWriter, TaskContext } from "../index.ts";
import type { RunAgentOptions } from "./options.ts";
import type { ai } from "./sdk.ts";
import { storedEvents } from "./stream-copy.ts";

type Chunk = { readonly type: string };

/** The stream for chunks that belong to a message, but are not for pages. */
const UNSHOWN_STREAM = "etask.unshown";
/** The placeholder in the chat's stream for one block of reasoning that browsers do not get. */
const HIDDEN = { type: "etask-hidden" };
/** A marker: the chunks after it were written after `runAgent` had returned. */
const RETURNED = { type: "etask-returned" };
/**
 * A marker in the chat's stream: the app's chunks before it have been taken by the message with
 * this `messageId`, which has `stream: false`.
 */
const CLAIMED = "etask-claimed";

/** A value of {@link UNSHOWN_STREAM}. */
interface Unshown {
  readonly type: "etask-unshown";
  readonly messageId: string;
  /** The number of model calls that had begun when the chunk was written. */
  readonly responses: number;
  readonly chunk: ChatChunk;
}

/**
 * Writes a chunk of any size, in pieces if it is large. As with `writer.write`, a rejection that
 * nobody handles fails the step.
 */
export function writeChunk(writer: StreamWriter, chunk: Chunk): Promise<void> {
  return piecesOf(chunk)
    .map((piece) => writer.write(piece))
    .at(-1) as Promise<void>;
}

/** Writes and reads the chunks of one message. */
export class Transcript {
  /** The id of the message. */
  readonly id: string;
  readonly stream: string | false;
  /** The number of model calls that have begun. Without a stream, it orders the app's chunks. */
  responses = 0;
  readonly #ctx: TaskContext;
  readonly #options: RunAgentOptions;

  constructor(ctx: TaskContext, id: string, options: RunAgentOptions) {
    this.id = id;
    this.stream = options.stream ?? CHAT_STREAM;
    this.#ctx = ctx;
    this.#options = options;
  }

  /** Writes a chunk of the model or of a tool call to the stream that the options choose. */
  async write(chunk: Chunk): Promise<void> {
    const { sendReasoning = true, sendSources = true } = this.#options;
    if (this.stream === false || (!sendSources && chunk.type.startsWith("source-"))) return;
    const writer = this.#ctx.stream(this.stream);
    if (sendReasoning || !isReasoning(chunk)) return this.#writeAll(writer, chunk);
    // Hide the reasoning. Message metadata that rides on the chunk moves to the placeholder.
    const { etaskMetadata, ...bare } = Object(chunk);
    await Promise.all([
      this.#writeAll(this.#ctx.stream(UNSHOWN_STREAM), this.#wrapUnshown(bare)),
      beginsPart(chunk) && this.#writeAll(writer, { ...HIDDEN, etaskMetadata }),
    ]);
  }

  /**
   * Returns a function that writes the app's chunks. They belong to the step that is running when
   * `adder` is called, if there is one.
   */
  adder(): (chunk: Chunk) => Promise<void> {
    const writer = this.#ctx.stream(this.stream || UNSHOWN_STREAM);
    if (this.stream !== false) return (chunk) => writeChunk(writer, chunk);
    return (chunk) =>
      isTransient(chunk) ? Promise.resolve() : writeChunk(writer, this.#wrapUnshown(chunk));
  }

  /** Marks that `runAgent` has returned, so that {@link whole} ignores later chunks in a replay. */
  markReturn(): void {
    void this.adder()(RETURNED);
  }

  /** The message's chunks so far, for a message that may be unfinished. */
  async partial(loopChunks: readonly Chunk[]): Promise<ai.UIMessageChunk[]> {
    const chunks =
      this.stream === false ? await this.#mergeAppChunks(loopChunks) : await this.#readShown();
    return chunks as ai.UIMessageChunk[];
  }

  /** The chunks of the finished message. The caller must have flushed the streams. */
  async whole(loopChunks: readonly Chunk[]): Promise<ai.UIMessageChunk[]> {
    const all = await this.partial(loopChunks);
    const end = all.findIndex(({ type }) => type === RETURNED.type);
    const stored = end < 0 ? all : all.slice(0, end);
    if (outlineOf(stored) === outlineOf(loopChunks)) return stored;
    // The stream lacks this message's responses, or has others mixed in: parallel calls of
    // `runAgent` have shared it, or a test has supplied the result of a model's step. So use the
    // loop's chunks, and take only the app's chunks from the stream.
    return [...loopChunks.flatMap(unpacked), ...stored.filter(isAddition)] as ai.UIMessageChunk[];
  }

  async #writeAll(writer: StreamWriter, chunk: Chunk | ChatChunk): Promise<void> {
    await Promise.all(piecesOf(chunk).map((piece) => writer.write(piece)));
  }

  #wrapUnshown(chunk: Chunk): Unshown & ChatChunk {
    return { type: "etask-unshown", messageId: this.id, responses: this.responses, chunk };
  }

  async #readUnshown(): Promise<Unshown[]> {
    const values = chatChunks(await storedEvents(this.#ctx, UNSHOWN_STREAM));
    return values.filter(({ messageId }) => messageId === this.id) as unknown as Unshown[];
  }

  /** Reads this message's chunks from the chat's stream, with the hidden reasoning put back in. */
  async #readShown(): Promise<Chunk[]> {
    let currentMessageId: unknown;
    const all = chatChunks(await storedEvents(this.#ctx, this.stream as string));
    const shown = all.filter((chunk) => {
      if (chunk.type === "start") currentMessageId = chunk.messageId ?? currentMessageId;
      // Deltas of tool inputs are dropped, because the SDK would parse the input again after each.
      return currentMessageId === this.id && chunk.type !== "tool-input-delta";
    });
    if (!shown.some(({ type }) => type === HIDDEN.type)) return shown;
    const parts = reasoningParts((await this.#readUnshown()).map(({ chunk }) => chunk));
    return shown.flatMap((chunk) => (chunk.type === HIDDEN.type ? (parts.shift() ?? []) : chunk));
  }

  /**
   * For `stream: false`. Chunks that the app wrote before it called `runAgent` are in the chat's
   * stream. This returns those that belong to no other message, and marks them as taken. If a
   * streamed message has started there, they belong to that message.
   */
  async #takeEarlyAppChunks(): Promise<Chunk[]> {
    let events: StreamEvent[] = [];
    for (const event of await storedEvents(this.#ctx, CHAT_STREAM)) {
      const { type, messageId } = Object(event.type === "chunk" && event.value);
      if (type === "start") return [];
      if (type === CLAIMED && messageId === this.id) break;
      if (type === CLAIMED) events = [];
      else events.push(event);
    }
    const chunks = chatChunks(events).filter(isAddition);
    const claim = { type: CLAIMED, messageId: this.id };
    if (chunks.length > 0) await this.#ctx.stream(CHAT_STREAM).write(claim);
    return chunks;
  }

  /**
   * For `stream: false`. Merges the app's chunks into the loop's, each before the first model call
   * that began after it was written.
   */
  async #mergeAppChunks(loopChunks: readonly Chunk[]): Promise<Chunk[]> {
    const chunks: Chunk[] = await this.#takeEarlyAppChunks();
    const added = await this.#readUnshown();
    let [responses, next] = [0, 0];
    for (const chunk of loopChunks) {
      if (chunk.type === "start-step") responses += 1;
      for (let each = added[next]; each && each.responses < responses; each = added[next]) {
        chunks.push(each.chunk);
        next += 1;
      }
      chunks.push(chunk);
    }
    return [...chunks, ...added.slice(next).map(({ chunk }) => chunk)];
  }
}

/** Whether a chunk begins a block of reasoning. */
function beginsPart({ type }: Chunk): boolean {
  return type === "reasoning-start" || type === "reasoning-file";
}

/** Groups chunks of reasoning into their blocks, in the order in which the blocks began. */
function reasoningParts(chunks: readonly ChatChunk[]): ChatChunk[][] {
  const parts: ChatChunk[][] = [];
  const open = new Map<unknown, ChatChunk[]>();
  for (const chunk of chunks) {
    if (beginsPart(chunk)) {
      parts.push([]);
      open.set(chunk.id, parts.at(-1) as ChatChunk[]);
    }
    open.get(chunk.id)?.push(chunk);
  }
  return parts;
}

/** The text and the response boundaries in a list of chunks, as a string for comparisons. */
function outlineOf(chunks: readonly Chunk[]): string {
  const outline = chunks.map((chunk) => {
    if (chunk.type === "text-delta") return Object(chunk).delta;
    return chunk.type === "start-step" || chunk.type === "finish-step" ? chunk.type : "";
  });
  return outline.join("");
}
