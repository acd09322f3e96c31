/**
 * Defines the stream of a chat's *turn*, the task that generates one assistant message, and
 * converts its events into chunks for the AI SDK. It also runs in browsers, and does not import the
 * SDK.
 *
 * The worker writes the SDK's `UIMessageChunk`s, plus two types of our own: `etask-child` links a
 * tool call to the child task that executes it, and `etask-piece` carries a slice of a chunk that
 * is too large for one write. Readers feed the stream's events into a `ChatLog`.
 *
 * Every event belongs to a *part*: a group of chunks that a `reset` event discards together when
 * the work that wrote them is retried. "Step" has two meanings here: the SDK's `start-step` and
 * `reset-step` refer to one call of the model, while a `step` field names a step of the workflow.
 */

import type { StreamEvent } from "../task/define/stream.ts";
import { isAddition, isData, isTransient, outlastsReset, unpacked } from "./chat-parts.ts";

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
 * `left` counts the pieces that follow. They must be written in order and to the same part.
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

/**
 * Converts a turn's events, one at a time, into chunks for the SDK. Most chunks pass through
 * unchanged. The text that a child task streams becomes a preliminary output of its tool call.
 *
 * The log remembers all chunks in order to handle a reset. If the reset affects only the model's
 * last step, the SDK gets `reset-step` and then the surviving chunks of that step. The SDK cannot
 * undo anything earlier, so in that case the reader must start again.
 */
export class ChatLog {
  /** The chunks so far that no reset has discarded, each with its part. */
  #entries: { readonly part: string; readonly chunk: ChatChunk }[] = [];
  /** By part: the beginning of a value that is written in pieces. */
  readonly #pieces = new Map<string, string>();
  /** By step and part: the text of a child task. */
  readonly #texts = new Map<string, Map<string, string>>();
  /** By part: the step of the child task that has written text to it. */
  readonly #stepsOfParts = new Map<string, string>();
  /** The parts that have entries. */
  readonly #parts = new Set<string>();
  /** By tool call: the step of its child task. */
  readonly #stepsOfCalls = new Map<unknown, string>();
  /** By workflow step: the id of the tool call that waits for that step's child task. */
  readonly #calls = new Map<string, unknown>();
  /**
   * Whether the SDK still has a `start-step` that a reset discarded, so the next one is skipped.
   */
  #hasEmptyStep = false;
  /**
   * Holds back data parts and metadata that arrive before the message's first start chunk, because
   * the SDK would put them into another message. `undefined` once the message has started.
   */
  #beforeStart: { readonly part: string; readonly chunk: ChatChunk }[] | undefined = [];

  /** The chunks to send for an event; `undefined` if the reader must start again after a reset. */
  add(event: StreamEvent): ChatChunk[] | undefined {
    if (event.type === "reset") return this.#reset(event.part);
    const { part, step } = event as { part: string; step?: string };
    const chunk = this.#joinPieces(part, event.value);
    if (!chunk) return [];
    // An event without a `step` comes from the turn itself, any other from a child task.
    if (step === undefined)
      return unpacked(chunk).flatMap((each) => this.#addToMessage(part, each));
    const isChildDataPart = isData(chunk) && this.#calls.has(step);
    return isChildDataPart ? this.#addToMessage(part, chunk) : this.#addText(step, part, chunk);
  }

  /** Adds a chunk to the message itself, and returns what the SDK gets for it. */
  #addToMessage(part: string, chunk: ChatChunk): ChatChunk[] {
    if (isTransient(chunk)) return [chunk];
    const early = this.#beforeStart;
    if (early && isAddition(chunk)) {
      early.push({ part, chunk });
      return [];
    }
    if (early && chunk.type.includes("start")) {
      this.#beforeStart = undefined;
      return [{ part, chunk }, ...early].flatMap((each) =>
        this.#addToMessage(each.part, each.chunk),
      );
    }
    this.#entries.push({ part, chunk });
    this.#parts.add(part);
    if (chunk.type === "start-step" && this.#hasEmptyStep) {
      this.#hasEmptyStep = false;
      return [];
    }
    if (chunk.type === "etask-child") {
      this.#calls.set(String(chunk.step), chunk.toolCallId);
      this.#stepsOfCalls.set(chunk.toolCallId, String(chunk.step));
      return this.#preview(String(chunk.step));
    }
    if (isResult(chunk)) this.#calls.delete(this.#stepsOfCalls.get(chunk.toolCallId) ?? "");
    return [chunk];
  }

  /** The chunks that no reset has discarded, from index `from` on, then the preliminary outputs. */
  chunks(from = 0): ChatChunk[] {
    const own = [...this.#entries.slice(from), ...(this.#beforeStart ?? [])].map(
      ({ chunk }) => chunk,
    );
    const previews = [...this.#calls.keys()].flatMap((step) => this.#preview(step));
    return [...own.filter(({ type }) => type !== "etask-child"), ...previews];
  }

  /** Turns a stream value into a chunk; `undefined` if it is no chunk, or more pieces must come. */
  #joinPieces(part: string, value: unknown): ChatChunk | undefined {
    if (typeof value === "string") return { type: "etask-text", delta: value };
    const chunk = typeof Object(value).type === "string" ? (value as ChatChunk) : undefined;
    if (chunk?.type !== "etask-piece") return chunk;
    const json = (this.#pieces.get(part) ?? "") + chunk.text;
    this.#pieces.set(part, chunk.left ? json : "");
    return chunk.left ? undefined : JSON.parse(json);
  }

  /** Appends a child task's text, and returns the updated preliminary output of its tool call. */
  #addText(step: string, part: string, { type, delta }: ChatChunk): ChatChunk[] {
    if (type !== "text-delta" && type !== "etask-text") return [];
    const texts = this.#texts.get(step) ?? new Map<string, string>();
    this.#texts.set(step, texts.set(part, (texts.get(part) ?? "") + delta));
    this.#stepsOfParts.set(part, step);
    return this.#preview(step);
  }

  /** The text of a step's child task so far, as a preliminary output of the waiting tool call. */
  #preview(step: string): ChatChunk[] {
    const [toolCallId, texts] = [this.#calls.get(step), this.#texts.get(step)];
    if (toolCallId === undefined || !texts) return [];
    const output = [...texts.values()].join("");
    return [{ type: "tool-output-available", toolCallId, output, preliminary: true }];
  }

  /** Discards a part. Returns the chunks that correct the message, or `undefined` if none can. */
  #reset(part: string): ChatChunk[] | undefined {
    this.#pieces.delete(part);
    this.#beforeStart &&= this.#beforeStart.filter((entry) => entry.part !== part);
    const step = this.#stepsOfParts.get(part) ?? "";
    const previews = this.#texts.get(step)?.delete(part) ? this.#preview(step) : [];
    if (!this.#parts.delete(part)) return previews;
    const first = this.#entries.findIndex((entry) => entry.part === part);
    const stepStart = this.#entries.findLastIndex(({ chunk }) => chunk.type === "start-step");
    const isInLastStep =
      first >= stepStart && !this.#hasEmptyStep && !outlastsReset(this.#entries, part, stepStart);
    for (const { part: each, chunk } of this.#entries) {
      if (each === part && chunk.type === "etask-child") this.#calls.delete(String(chunk.step));
    }
    this.#entries = this.#entries.filter((entry) => entry.part !== part);
    if (!isInLastStep) return undefined;
    this.#hasEmptyStep = first === stepStart;
    return [{ type: "reset-step" }, ...this.chunks(first === stepStart ? first : stepStart + 1)];
  }
}
