/**
 * The stream of a chat's turn, as its worker writes it and its readers understand it. Its values
 * are the AI SDK's `UIMessageChunk`s for one assistant message, and the two kinds defined here.
 * This file runs in browsers and needs nothing of the SDK.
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

/** Says that the turn sleeps until a page has answered these calls. */
export function browserPause(browserCalls: readonly BrowserCall[]): ChatChunk {
  return { type: "finish", finishReason: "tool-calls", browserCalls };
}

/** The calls that a chunk asks the page for. */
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

/** Says that the child task of the step with this name answers a tool call. */
export function childChunk(step: string, toolCallId: string): ChatChunk {
  return { type: "etask-child", step, toolCallId };
}

/** At 4 bytes for each character, a piece stays below the 256 KiB of a chunk. */
const PIECE = /.{1,60000}/gsu;

/** The values to write for a chunk, in order and to one part: itself as JSON, or its pieces. */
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
 * Converts a turn's events into chunks for the SDK. A retry resets a "part" of the stream, which
 * the SDK can follow only in its last step. A child task's text becomes a preliminary tool output.
 */
export class ChatLog {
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
  /** By step: the tool calls that wait for a child task. */
  readonly #calls = new Map<string, unknown>();
  /** Whether the reader has a `start-step` whose chunks were all taken back. */
  #hasEmptyStep = false;
  /** Until the message starts: the app's chunks, which the SDK would put into another message. */
  #early: { readonly part: string; readonly chunk: ChatChunk }[] | undefined = [];

  /** The chunks to send for an event; `undefined` if the reader must start again after a reset. */
  add(event: StreamEvent): ChatChunk[] | undefined {
    if (event.type === "reset") return this.#reset(event.part);
    const { part, step } = event as { part: string; step?: string };
    const chunk = this.#joinPieces(part, event.value);
    if (!chunk) return [];
    if (step === undefined) return unpacked(chunk).flatMap((each) => this.#addOwn(part, each));
    const isCard = isData(chunk) && this.#calls.has(step);
    return isCard ? this.#addOwn(part, chunk) : this.#addText(step, part, chunk);
  }

  #addOwn(part: string, chunk: ChatChunk): ChatChunk[] {
    if (isTransient(chunk)) return [chunk];
    const early = this.#early;
    if (early && isAddition(chunk)) {
      early.push({ part, chunk });
      return [];
    }
    if (early && chunk.type.includes("start")) {
      this.#early = undefined;
      return [{ part, chunk }, ...early].flatMap((each) => this.#addOwn(each.part, each.chunk));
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

  /** All chunks that still count, from the entry `from` on. */
  chunks(from = 0): ChatChunk[] {
    const own = [...this.#entries.slice(from), ...(this.#early ?? [])].map(({ chunk }) => chunk);
    const previews = [...this.#calls.keys()].flatMap((step) => this.#preview(step));
    return [...own.filter(({ type }) => type !== "etask-child"), ...previews];
  }

  #joinPieces(part: string, value: unknown): ChatChunk | undefined {
    if (typeof value === "string") return { type: "etask-text", delta: value };
    const chunk = typeof Object(value).type === "string" ? (value as ChatChunk) : undefined;
    if (chunk?.type !== "etask-piece") return chunk;
    const json = (this.#pieces.get(part) ?? "") + chunk.text;
    this.#pieces.set(part, chunk.left ? json : "");
    return chunk.left ? undefined : JSON.parse(json);
  }

  #addText(step: string, part: string, { type, delta }: ChatChunk): ChatChunk[] {
    if (type !== "text-delta" && type !== "etask-text") return [];
    const texts = this.#texts.get(step) ?? new Map<string, string>();
    this.#texts.set(step, texts.set(part, (texts.get(part) ?? "") + delta));
    this.#stepsOfParts.set(part, step);
    return this.#preview(step);
  }

  #preview(step: string): ChatChunk[] {
    const [toolCallId, texts] = [this.#calls.get(step), this.#texts.get(step)];
    if (toolCallId === undefined || !texts) return [];
    const output = [...texts.values()].join("");
    return [{ type: "tool-output-available", toolCallId, output, preliminary: true }];
  }

  #reset(part: string): ChatChunk[] | undefined {
    this.#pieces.delete(part);
    this.#early &&= this.#early.filter((entry) => entry.part !== part);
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
