/**
 * Reads back the chunks that `Transcript` has written, so that the assistant's message can be
 * saved. `loopChunks` are the chunks that the agent's loop keeps in memory and rebuilds in each
 * replay. They lack the app's chunks, which user code adds with `messageWriter`.
 *
 * Normally the chat's stream is the source (`readStreamed`): it has what tools wrote before a
 * crash, in the order that browsers saw, and nothing from a step's discarded tries. With `stream:
 * false`, only the app's chunks are stored, and are merged into the loop's (`readUnstreamed`).
 */

import { isDataOrMetadata, unpackMetadata } from "../client/chat-parts.ts";
import { CHAT_STREAM, type ChatChunk, chatChunks } from "../client/chat-stream.ts";
import type { StreamEvent } from "../index.ts";
import type { ai } from "./sdk.ts";
import { storedEvents } from "./stream-copy.ts";
import {
  beginsReasoning,
  type Chunk,
  PRIVATE_STREAM,
  type PrivateChunk,
  REASONING_PLACEHOLDER,
  RETURN_MARKER,
} from "./transcript.ts";
import type { Turn } from "./turn.ts";

type UiChunk = ai.UIMessageChunk;

/** A marker in the chat's stream: the app's chunks before it belong to its `messageId`. */
const CLAIM_MARKER = "etask-claimed";

/** The chunks so far, of a message that may be unfinished. It may write a `CLAIM_MARKER`. */
export async function chunksSoFar(turn: Turn, loopChunks: readonly Chunk[]): Promise<UiChunk[]> {
  const { stream } = turn;
  const read = stream === false ? readUnstreamed(turn, loopChunks) : readStreamed(turn, stream);
  return (await read) as UiChunk[];
}

/** The chunks of the finished message. The caller must have flushed the streams. */
export async function finishedChunks(turn: Turn, loopChunks: readonly Chunk[]): Promise<UiChunk[]> {
  const all = await chunksSoFar(turn, loopChunks);
  const end = all.findIndex(({ type }) => type === RETURN_MARKER.type);
  const stored = end < 0 ? all : all.slice(0, end);
  if (outlineOf(stored) === outlineOf(loopChunks)) return stored;
  // The stream lacks this message's responses, or has others mixed in: parallel calls of `runAgent`
  // have shared it, or a test has supplied the result of a model's step. So use the loop's chunks,
  // and take only the data parts and metadata from the stream.
  return [...loopChunks.flatMap(unpackMetadata), ...stored.filter(isDataOrMetadata)] as UiChunk[];
}

/** Reads the chunks from this message's `start` to the next, and puts its reasoning back in. */
async function readStreamed(turn: Turn, stream: string): Promise<Chunk[]> {
  let currentMessageId: unknown;
  const chunks = chatChunks(await storedEvents(turn.ctx, stream)).filter((chunk) => {
    if (chunk.type === "start") currentMessageId = chunk.messageId ?? currentMessageId;
    // Deltas of tool inputs are dropped, because the SDK would parse the input again after each.
    return currentMessageId === turn.transcript.id && chunk.type !== "tool-input-delta";
  });
  const isPlaceholder = ({ type }: Chunk) => type === REASONING_PLACEHOLDER.type;
  if (!chunks.some(isPlaceholder)) return chunks;
  const blocks = reasoningBlocks(await readPrivate(turn));
  return chunks.flatMap((chunk) => (isPlaceholder(chunk) ? (blocks.shift() ?? []) : chunk));
}

/** Puts each of the app's chunks before the first model call that began after it was written. */
async function readUnstreamed(turn: Turn, loopChunks: readonly Chunk[]): Promise<Chunk[]> {
  const chunks = await claimEarlyAppChunks(turn);
  const appChunks = await readPrivate(turn);
  let modelCalls = 0;
  for (const chunk of loopChunks) {
    if (chunk.type === "start-step") modelCalls += 1;
    while (appChunks[0] && appChunks[0].responses < modelCalls) {
      chunks.push((appChunks.shift() as PrivateChunk).chunk);
    }
    chunks.push(chunk);
  }
  return [...chunks, ...appChunks.map(({ chunk }) => chunk)];
}

/**
 * Chunks that the app wrote before it called `runAgent` are in the chat's stream. This returns
 * those that belong to no other message, and marks them as this one's. From `a, claim(1), b`,
 * message 1 gets `a` again in a replay, and message 2 gets `b`.
 */
async function claimEarlyAppChunks({ ctx, transcript }: Turn): Promise<Chunk[]> {
  let sinceLastClaim: StreamEvent[] = [];
  for (const event of await storedEvents(ctx, CHAT_STREAM)) {
    const { type, messageId } = Object(event.type === "chunk" && event.value);
    // A streamed message has started here, and the chunks belong to that one.
    if (type === "start") return [];
    if (type !== CLAIM_MARKER) sinceLastClaim.push(event);
    else if (messageId !== transcript.id) sinceLastClaim = [];
    else break;
  }
  const chunks = chatChunks(sinceLastClaim).filter(isDataOrMetadata);
  const claim = { type: CLAIM_MARKER, messageId: transcript.id };
  if (chunks.length > 0) await ctx.stream(CHAT_STREAM).write(claim);
  return chunks;
}

async function readPrivate({ ctx, transcript }: Turn): Promise<PrivateChunk[]> {
  const values = chatChunks(await storedEvents(ctx, PRIVATE_STREAM));
  return values.filter(({ messageId }) => messageId === transcript.id) as unknown as PrivateChunk[];
}

/** Groups chunks of reasoning into their blocks, in the order in which the blocks began. */
function reasoningBlocks(reasoning: readonly PrivateChunk[]): ChatChunk[][] {
  const blocks: ChatChunk[][] = [];
  const byId = new Map<unknown, ChatChunk[]>();
  for (const { chunk } of reasoning) {
    if (beginsReasoning(chunk)) {
      blocks.push([]);
      byId.set(chunk.id, blocks.at(-1) as ChatChunk[]);
    }
    byId.get(chunk.id)?.push(chunk);
  }
  return blocks;
}

/** The text and the response boundaries in a list of chunks, as a string for comparisons. */
function outlineOf(chunks: readonly Chunk[]): string {
  const outline = chunks.map((chunk) => {
    if (chunk.type === "text-delta") return Object(chunk).delta;
    return chunk.type === "start-step" || chunk.type === "finish-step" ? chunk.type : "";
  });
  return outline.join("");
}
