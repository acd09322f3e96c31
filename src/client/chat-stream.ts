/**
 * Defines the stream of a chat's *turn*, the task that generates one assistant message, and
 * converts its events into chunks for the AI SDK. It also runs in browsers, and does not import the
 * SDK.
 *
 * The worker writes the SDK's `UIMessageChunk`s, plus two types of our own: `etask-child` links a
 * tool call to the child task that executes it, and `etask-piece` carries a slice of a chunk that
 * is too large for one write.
 *
 * Every event belongs to a *group* (its field `part`), which a `reset` event discards when the work
 * that wrote it is retried. The SDK's chunks `start-step` and `reset-step` refer to one *model
 * call*. Any other "step" here is a workflow's.
 */

import type { StreamEvent } from "../task/define/stream.ts";
import { isData, isDataOrMetadata, isTransient, unpackMetadata } from "./chat-parts.ts";
import { ToolPreviews } from "./chat-previews.ts";

/** The name of the stream. */
export const CHAT_STREAM = "chat";

/** A `UIMessageChunk`, as far as it matters here. */
export interface ChatChunk {
  readonly type: string;
  readonly [field: string]: unknown;
}

/** The payload of an approval's signal. */
export interface ApprovalAnswer {
  readonly approved: boolean;
  readonly reason?: string | undefined;
}

/** The name of the signal that answers an approval. */
export const approvalSignal = (approvalId: string): string => `approval-${approvalId}`;

/** A call of a browser tool that waits for its output. An answer names it by `id`. */
export interface BrowserCall {
  readonly id: string;
  readonly toolCallId: string;
}

/** The payload of a browser tool's signal. It has one of the two fields. */
export interface BrowserOutput {
  readonly output?: unknown;
  readonly errorText?: string;
}

/** The name of the signal that answers a {@link BrowserCall}. */
export const outputSignal = (id: string): string => `output-${id}`;

/** The chunk which announces that the turn sleeps until a browser has run these calls. */
export function browserPause(browserCalls: readonly BrowserCall[]): ChatChunk {
  return { type: "finish", finishReason: "tool-calls", browserCalls };
}

/** The calls in a chunk from {@link browserPause}; empty for any other chunk. */
export function browserCallsIn(chunk: ChatChunk): readonly BrowserCall[] {
  return chunk.type === "finish" && Array.isArray(chunk.browserCalls) ? chunk.browserCalls : [];
}

/** The chunk that shows a page's answer. */
export function outputChunk(toolCallId: string, { output, errorText }: BrowserOutput): ChatChunk {
  return errorText === undefined
    ? { type: "tool-output-available", toolCallId, output }
    : { type: "tool-output-error", toolCallId, errorText };
}

/** The id of the approval, or else of the tool call, that a chunk is about. */
export function subjectOf({ approvalId, toolCallId }: ChatChunk): unknown {
  return approvalId ?? toolCallId;
}

/** The chunk which announces that the child task of a workflow step executes a tool call. */
export function childChunk(step: string, toolCallId: string): ChatChunk {
  return { type: "etask-child", step, toolCallId };
}

/** Splits text into pieces that fit the 256 KiB limit of a chunk even at 4 bytes per character. */
const PIECE = /.{1,60000}/gsu;

/**
 * The values to write for a chunk: normally only the chunk, or else its JSON in pieces, where
 * `left` counts the pieces that follow. They must be written in order and to the same group.
 */
export function piecesOf(chunk: { readonly type: string }): ChatChunk[] {
  const json = JSON.stringify(chunk);
  const texts = json.match(PIECE) ?? [];
  if (texts.length === 1) return [JSON.parse(json)];
  const last = texts.length - 1;
  return texts.map((text, index) => ({ type: "etask-piece", text, left: last - index }));
}

/** The chunks that build the message as it is after these events. */
export function chatChunks(events: Iterable<StreamEvent>): ChatChunk[] {
  const log = new ChatLog();
  for (const event of events) log.add(event);
  return log.chunks();
}

/** Whether a chunk ends its tool call. */
export function isResult({ type, preliminary }: ChatChunk): boolean {
  return type.startsWith("tool-output-") && !preliminary;
}

type LogEntry = { readonly group: string; readonly chunk: ChatChunk };

/**
 * Converts a turn's events, one at a time, into chunks for the SDK. Most pass through unchanged.
 *
 * It remembers all chunks in order to handle a reset, because the SDK can take back only the whole
 * last model call. Say that call has the chunks `start-step a1 b1 a2`, from the groups a and b. For
 * a reset of a, the SDK gets `reset-step b1`. If a had a chunk in an earlier call, the reader must
 * start again.
 */
export class ChatLog {
  /** The chunks so far that no reset has discarded, and their groups. */
  #entries: LogEntry[] = [];
  readonly #groups = new Set<string>();
  /** By group: the pieces so far of a large chunk. */
  readonly #partialJson = new Map<string, string>();
  readonly #previews = new ToolPreviews();
  /** The SDK keeps its `start-step` after a `reset-step`, even if it was discarded here. */
  #hasSpareCallStart = false;
  /**
   * Holds back data parts and metadata until the message has started, because the SDK would put
   * them into another message. `undefined` from then on.
   */
  #beforeStart: LogEntry[] | undefined = [];

  /** The chunks to send for an event; `undefined` if the reader must start again after a reset. */
  add(event: StreamEvent): ChatChunk[] | undefined {
    if (event.type === "reset") return this.#reset(event.part);
    const { part: group, step } = event;
    const chunk = this.#chunkOf(group, event.value);
    if (!chunk) return [];
    // An event without a `step` comes from the turn itself, any other from a child task.
    if (step === undefined)
      return unpackMetadata(chunk).flatMap((each) => this.#append(group, each));
    if (isData(chunk) && this.#previews.hasCallFor(step)) return this.#append(group, chunk);
    const isText = chunk.type === "text-delta" || chunk.type === "etask-text";
    return isText ? this.#previews.addText(step, group, chunk.delta) : [];
  }

  /** Adds a chunk to the message itself, and returns what the SDK gets for it. */
  #append(group: string, chunk: ChatChunk): ChatChunk[] {
    if (isTransient(chunk)) return [chunk];
    const held = this.#beforeStart;
    if (held && isDataOrMetadata(chunk)) {
      held.push({ group, chunk });
      return [];
    }
    // Any of `start`, `start-step`, `text-start` and so on starts the message.
    if (held && chunk.type.includes("start")) {
      this.#beforeStart = undefined;
      return [{ group, chunk }, ...held].flatMap((each) => this.#append(each.group, each.chunk));
    }
    this.#entries.push({ group, chunk });
    this.#groups.add(group);
    if (chunk.type === "start-step" && this.#hasSpareCallStart) {
      this.#hasSpareCallStart = false;
      return [];
    }
    if (chunk.type === "etask-child") {
      return this.#previews.addCall(String(chunk.step), chunk.toolCallId);
    }
    if (isResult(chunk)) this.#previews.endCall(chunk.toolCallId);
    return [chunk];
  }

  /** The chunks that no reset has discarded, from index `from` on, then the preliminary outputs. */
  chunks(from = 0): ChatChunk[] {
    const entries = [...this.#entries.slice(from), ...(this.#beforeStart ?? [])];
    const chunks = entries.map(({ chunk }) => chunk).filter(({ type }) => type !== "etask-child");
    return [...chunks, ...this.#previews.all()];
  }

  /** Turns a stream value into a chunk; `undefined` if it is no chunk, or more pieces must come. */
  #chunkOf(group: string, value: unknown): ChatChunk | undefined {
    if (typeof value === "string") return { type: "etask-text", delta: value };
    const chunk = typeof Object(value).type === "string" ? (value as ChatChunk) : undefined;
    if (chunk?.type !== "etask-piece") return chunk;
    const json = (this.#partialJson.get(group) ?? "") + chunk.text;
    this.#partialJson.set(group, chunk.left ? json : "");
    return chunk.left ? undefined : JSON.parse(json);
  }

  /** Discards a group. Returns the chunks that correct the message, or `undefined` if none can. */
  #reset(group: string): ChatChunk[] | undefined {
    this.#partialJson.delete(group);
    this.#beforeStart &&= this.#beforeStart.filter((entry) => entry.group !== group);
    const previews = this.#previews.dropText(group);
    if (!this.#groups.delete(group)) return previews;
    const groupStart = this.#entries.findIndex((entry) => entry.group === group);
    const callStart = this.#entries.findLastIndex(({ chunk }) => chunk.type === "start-step");
    const discarded = this.#entries.filter((entry) => entry.group === group);
    const earlierCalls = this.#entries.slice(0, Math.max(callStart, 0));
    // With a spare start, the SDK's last call is an empty one, which comes after `callStart`.
    const isInLastCall = groupStart >= callStart && !this.#hasSpareCallStart;
    for (const { chunk } of discarded) {
      if (chunk.type === "etask-child") this.#previews.dropCallFor(String(chunk.step));
    }
    this.#entries = this.#entries.filter((entry) => entry.group !== group);
    if (!isInLastCall || hasLastingEffect(discarded, earlierCalls)) return undefined;
    this.#hasSpareCallStart = groupStart === callStart;
    const firstToResend = this.#hasSpareCallStart ? callStart : callStart + 1;
    return [{ type: "reset-step" }, ...this.chunks(firstToResend)];
  }
}

/**
 * Whether chunks have done what `reset-step` cannot take back: they have set metadata, or replaced
 * a data part of an earlier model call, by repeating its type and id.
 */
function hasLastingEffect(entries: readonly LogEntry[], earlier: readonly LogEntry[]): boolean {
  const keyOf = ({ chunk: { type, id = null } }: LogEntry) =>
    isData({ type }) && id !== null ? [JSON.stringify([type, id])] : [];
  const earlierKeys = new Set(earlier.flatMap(keyOf));
  const setsMetadata = entries.some(({ chunk }) => chunk.type === "message-metadata");
  return setsMetadata || entries.flatMap(keyOf).some((key) => earlierKeys.has(key));
}
