/**
 * Writes the assistant's message of one `runAgent` call to the task's streams. A message travels as
 * chunks: the AI SDK's UI events, such as `text-delta`. `transcript-reader.ts` reads them back.
 *
 * | option | the chat's stream, which browsers read | the private stream |
 * |---|---|---|
 * | by default | all chunks | nothing |
 * | `sendReasoning: false` | a placeholder for each block of reasoning | the reasoning |
 * | `stream: false` | nothing | the app's chunks, which user code adds with `messageWriter` |
 */

import { isReasoning, isTransient } from "../client/chat-parts.ts";
import { CHAT_STREAM, type ChatChunk, piecesOf } from "../client/chat-stream.ts";
import type { StreamWriter, TaskContext } from "../index.ts";
import type { RunAgentOptions } from "./options.ts";

/** A UI event of the SDK, or one of our markers. */
export type Chunk = { readonly type: string };

/** The stream for chunks that belong to a message, but are not for browsers. */
export const PRIVATE_STREAM = "etask.unshown";
/** Stands in the chat's stream for one block of reasoning that browsers do not get. */
export const REASONING_PLACEHOLDER: Chunk = { type: "etask-hidden" };
/** The chunks after this marker were written after `runAgent` had returned. */
export const RETURN_MARKER: Chunk = { type: "etask-returned" };

/** A value of {@link PRIVATE_STREAM}. */
export interface PrivateChunk {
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

/** Writes the chunks of one message. */
export class Transcript {
  /** The id of the message. */
  readonly id: string;
  readonly stream: string | false;
  /** The number of model calls that have begun. Without a stream, it orders the app's chunks. */
  modelCalls = 0;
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
      this.#writeAll(this.#ctx.stream(PRIVATE_STREAM), this.#asPrivate(bare)),
      beginsReasoning(chunk) && this.#writeAll(writer, { ...REASONING_PLACEHOLDER, etaskMetadata }),
    ]);
  }

  /** Returns a function that writes the app's chunks. They belong to the step that runs now. */
  appWriter(): (chunk: Chunk) => Promise<void> {
    const writer = this.#ctx.stream(this.stream || PRIVATE_STREAM);
    if (this.stream !== false) return (chunk) => writeChunk(writer, chunk);
    return (chunk) =>
      isTransient(chunk) ? Promise.resolve() : writeChunk(writer, this.#asPrivate(chunk));
  }

  async #writeAll(writer: StreamWriter, chunk: Chunk | ChatChunk): Promise<void> {
    await Promise.all(piecesOf(chunk).map((piece) => writer.write(piece)));
  }

  #asPrivate(chunk: Chunk): PrivateChunk & ChatChunk {
    return { type: "etask-unshown", messageId: this.id, responses: this.modelCalls, chunk };
  }
}

/** Whether a chunk begins a block of reasoning. */
export function beginsReasoning({ type }: Chunk): boolean {
  return type === "reasoning-start" || type === "reasoning-file";
}
