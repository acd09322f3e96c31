/**
 * Writes the chunks of one assistant message, and reads them back to save the message.
 *
 * The task's stream is the source of truth: it has what tools wrote before a crash, in the order
 * that pages saw, and nothing of a discarded try. What pages must not see goes to a second stream.
 * "The app's chunks" are those that user code adds with `messageWriter`.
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
/** Takes the place of a part of reasoning that is not sent. */
const HIDDEN = { type: "etask-hidden" };
/** A marker: the chunks after it were written after `runAgent` had returned. */
const RETURNED = { type: "etask-returned" };
/** A marker in the chat's stream: the chunks before it belong to a message without a stream. */
const CLAIMED = "etask-claimed";

/** A value of {@link UNSHOWN_STREAM}. */
interface Unshown {
  readonly type: "etask-unshown";
  readonly messageId: string;
  readonly responses: number;
  readonly chunk: ChatChunk;
}

/** Writes a chunk of any size. A refusal that nobody handles fails the step, as with `write`. */
export function writeChunk(writer: StreamWriter, chunk: Chunk): Promise<void> {
  return piecesOf(chunk)
    .map((piece) => writer.write(piece))
    .at(-1) as Promise<void>;
}

/** The chunks of one call of `runAgent`. */
export class Transcript {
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

  /** Writes a chunk of the model or of a tool call. */
  async write(chunk: Chunk): Promise<void> {
    const { sendReasoning = true, sendSources = true } = this.#options;
    if (this.stream === false || (!sendSources && chunk.type.startsWith("source-"))) return;
    const writer = this.#ctx.stream(this.stream);
    if (sendReasoning || !isReasoning(chunk)) return this.#writeAll(writer, chunk);
    const { etaskMetadata, ...bare } = Object(chunk);
    await Promise.all([
      this.#writeAll(this.#ctx.stream(UNSHOWN_STREAM), this.#unshown(bare)),
      beginsPart(chunk) && this.#writeAll(writer, { ...HIDDEN, etaskMetadata }),
    ]);
  }

  /** A function that writes the app's chunks, as the step that is running now if there is one. */
  adder(): (chunk: Chunk) => Promise<void> {
    const writer = this.#ctx.stream(this.stream || UNSHOWN_STREAM);
    if (this.stream !== false) return (chunk) => writeChunk(writer, chunk);
    return (chunk) =>
      isTransient(chunk) ? Promise.resolve() : writeChunk(writer, this.#unshown(chunk));
  }

  /** Keeps later chunks out of what {@link whole} returns in a replay. */
  markReturn(): void {
    void this.adder()(RETURNED);
  }

  /** The message's chunks so far. `loopChunks` may stop anywhere. */
  async partial(loopChunks: readonly Chunk[]): Promise<ai.UIMessageChunk[]> {
    const chunks = this.stream === false ? await this.#withAdded(loopChunks) : await this.#shown();
    return chunks as ai.UIMessageChunk[];
  }

  /** The chunks of the finished message, whose writes must be stored by now. */
  async whole(loopChunks: readonly Chunk[]): Promise<ai.UIMessageChunk[]> {
    const all = await this.partial(loopChunks);
    const end = all.findIndex(({ type }) => type === RETURNED.type);
    const stored = end < 0 ? all : all.slice(0, end);
    if (outlineOf(stored) === outlineOf(loopChunks)) return stored;
    // Parallel calls have shared the stream, or a test has given the result of a model's step.
    return [...loopChunks.flatMap(unpacked), ...stored.filter(isAddition)] as ai.UIMessageChunk[];
  }

  async #writeAll(writer: StreamWriter, chunk: Chunk | ChatChunk): Promise<void> {
    await Promise.all(piecesOf(chunk).map((piece) => writer.write(piece)));
  }

  #unshown(chunk: Chunk): Unshown & ChatChunk {
    return { type: "etask-unshown", messageId: this.id, responses: this.responses, chunk };
  }

  async #readUnshown(): Promise<Unshown[]> {
    const values = chatChunks(await storedEvents(this.#ctx, UNSHOWN_STREAM));
    return values.filter(({ messageId }) => messageId === this.id) as unknown as Unshown[];
  }

  /** The chunks that pages have received, with the hidden reasoning put back in. */
  async #shown(): Promise<Chunk[]> {
    let current: unknown;
    const all = chatChunks(await storedEvents(this.#ctx, this.stream as string));
    const shown = all.filter((chunk) => {
      if (chunk.type === "start") current = chunk.messageId ?? current;
      // The SDK would parse a tool's input again after each of its deltas.
      return current === this.id && chunk.type !== "tool-input-delta";
    });
    if (!shown.some(({ type }) => type === HIDDEN.type)) return shown;
    const parts = reasoningParts((await this.#readUnshown()).map(({ chunk }) => chunk));
    return shown.flatMap((chunk) => (chunk.type === HIDDEN.type ? (parts.shift() ?? []) : chunk));
  }

  /** Without a stream: the app's chunks in the chat's stream that no other message has. */
  async #unclaimed(): Promise<Chunk[]> {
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

  /** Without a stream: puts each of the app's chunks before the model call that followed it. */
  async #withAdded(loopChunks: readonly Chunk[]): Promise<Chunk[]> {
    const chunks: Chunk[] = await this.#unclaimed();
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

function beginsPart({ type }: Chunk): boolean {
  return type === "reasoning-start" || type === "reasoning-file";
}

/** Groups chunks of reasoning by their part. */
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

/** Equal for two lists that have the same responses of the model. */
function outlineOf(chunks: readonly Chunk[]): string {
  const outline = chunks.map((chunk) => {
    if (chunk.type === "text-delta") return Object(chunk).delta;
    return chunk.type === "start-step" || chunk.type === "finish-step" ? chunk.type : "";
  });
  return outline.join("");
}
