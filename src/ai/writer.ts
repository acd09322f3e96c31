/**
 * `messageWriter`, with which a handler and its tools add data, metadata, sources and files to the
 * assistant's message that `runAgent` produces. A turn is one call of `runAgent`.
 *
 * Each turn registers its message here (`beginMessage`). A tool writes to the message of the turn
 * that called it. A handler may have several turns, so `currentMessage` chooses one. If it finds
 * none, as before the first turn, the chunk goes straight to the chat's stream.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import { isData } from "../client/chat-parts.ts";
import { CHAT_STREAM } from "../client/chat-stream.ts";
import type { TaskContext } from "../index.ts";
import type { SavedMessage } from "./saved-message.ts";
import { type ai, jsonCopy } from "./sdk.ts";
import { writeChunk } from "./transcript.ts";
import type { Turn } from "./turn.ts";

/** The chunks of the SDK that are whole by themselves: data parts, metadata, sources and files. */
export type MessageChunk<Message extends ai.UIMessage = ai.UIMessage> = Extract<
  ai.InferUIMessageChunk<Message>,
  { type: `data-${string}` | "message-metadata" | "source-url" | "source-document" | "file" }
>;

/** Adds to the message of a turn, like the SDK's `UIMessageStreamWriter`. */
export interface MessageWriter<Message extends ai.UIMessage = ai.UIMessage> {
  /**
   * Shows a chunk, which is saved with the message unless it is `transient`. After `runAgent` has
   * returned, this is a step that saves the message again, and must be awaited.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for any other kind of chunk.
   */
  write(chunk: MessageChunk<Message>): Promise<void>;
}

/** The key under which a tool's `execute` gets its turn, in the second argument. */
export const TURN: unique symbol = Symbol("turn");

/** The string fields that each type of chunk needs, or the next turn's history would be invalid. */
const TEXT_FIELDS = new Map([
  ["message-metadata", []],
  ["source-url", ["sourceId", "url"]],
  ["source-document", ["sourceId", "mediaType", "title"]],
  ["file", ["url", "mediaType"]],
]);

/** The messages of each run of a handler, oldest first. */
const MESSAGES = new WeakMap<TaskContext, SavedMessage[]>();

/** Registers the message of a new turn, so that `messageWriter` can find it. */
export function beginMessage(message: SavedMessage): void {
  const { ctx } = message.turn;
  MESSAGES.set(ctx, [...(MESSAGES.get(ctx) ?? []), message]);
}

/**
 * The writer of the assistant's message. Pass the handler's `ctx`, or the second argument of a
 * tool's `execute`. What a discarded try of a tool has written is taken back.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for any other argument.
 */
export function messageWriter<Message extends ai.UIMessage = ai.UIMessage>(
  from: TaskContext | { readonly toolCallId: string },
): MessageWriter<Message> {
  const turn: Turn | undefined = Object(from)[TURN];
  const toolMessage = turn && MESSAGES.get(turn.ctx)?.find((each) => each.turn === turn);
  if (toolMessage) {
    const add = toolMessage.appWriter();
    return { write: (chunk) => add(checkedChunk(chunk)) };
  }
  if (typeof Object(from).stream !== "function") {
    throw new InvalidOptionsError(
      "messageWriter takes a handler's ctx, or the second argument of execute in a tool that " +
        `runAgent calls; got ${shown(from)}.`,
    );
  }
  const ctx = from as TaskContext;
  return {
    write(chunk) {
      const add = currentMessage(ctx)?.appWriter();
      if (add) return add(checkedChunk(chunk));
      return writeChunk(ctx.stream(CHAT_STREAM), checkedChunk(chunk));
    },
  };
}

/**
 * Chooses the message to which a handler writes. The candidates are the running turns, or all turns
 * if none runs. The latest one in the chat's stream wins, then the latest that is streamed or saved
 * at all, and then the latest running one.
 */
function currentMessage(ctx: TaskContext): SavedMessage | undefined {
  const all = MESSAGES.get(ctx) ?? [];
  const running = all.filter(({ isRunning }) => isRunning);
  const candidates = running.length > 0 ? running : all;
  return (
    candidates.findLast(({ turn }) => turn.stream === CHAT_STREAM) ??
    candidates.findLast(({ turn }) => turn.stream !== false || turn.options.save) ??
    running.at(-1)
  );
}

function checkedChunk(given: unknown): ai.UIMessageChunk {
  const chunk = jsonCopy(Object(given));
  const { type, id } = chunk;
  const isDataPart = typeof type === "string" && isData(chunk);
  const textFields = isDataPart ? (id === undefined ? [] : ["id"]) : TEXT_FIELDS.get(type);
  if (!textFields) {
    throw new InvalidOptionsError(
      'The type of a written chunk must be "data-NAME", "message-metadata", "source-url", ' +
        `"source-document" or "file"; got ${shown(type)}. To show a model's text, use a taskTool.`,
    );
  }
  for (const field of textFields.filter((each) => typeof chunk[each] !== "string")) {
    throw new InvalidOptionsError(
      `${field} of ${type} must be a text; got ${shown(chunk[field])}.`,
    );
  }
  const valueField = isDataPart ? "data" : type === "message-metadata" && "messageMetadata";
  if (valueField && chunk[valueField] === undefined) {
    throw new InvalidOptionsError(`A chunk of the type ${type} needs the field ${valueField}.`);
  }
  return chunk;
}
