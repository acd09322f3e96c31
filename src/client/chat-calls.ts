/**
 * Tracks the tool calls in the stream of a chat's turn (the task that answers one user message),
 * and decides when the browser may run them.
 *
 * The AI SDK runs `onToolCall` for every `tool-input-available` chunk that it gets. A browser tool
 * must run only while the turn waits for its output: not before its approval, and not when the
 * stream is replayed after the output was sent. So `add` replaces that chunk with chunks that
 * merely display the call, and `request` returns the original once the turn is known to wait.
 */

import { type BrowserOutput, browserCallsIn, type ChatChunk, isResult } from "./chat-stream.ts";

/** The tool calls that have no result in the part of a turn's stream that was read so far. */
export class OpenCalls {
  /** By tool call: its `tool-input-available` chunk, and the id of the request for its output. */
  readonly #calls = new Map<unknown, { readonly input: ChatChunk; id?: string }>();
  /** By tool call: the id of its approval. */
  readonly #approvals = new Map<unknown, unknown>();
  /** The denied calls of the last step. */
  readonly #denied = new Set<unknown>();

  /** Records a chunk of the stream, and returns the chunks to pass to the SDK in its place. */
  add(chunk: ChatChunk): ChatChunk[] {
    this.#noteDenial(chunk);
    if (isResult(chunk)) this.#calls.delete(chunk.toolCallId);
    for (const { id, toolCallId } of browserCallsIn(chunk)) {
      Object.assign(this.#calls.get(toolCallId) ?? {}, { id });
    }
    if (chunk.type !== "tool-input-available") return [chunk];
    const { inBrowser, ...input } = chunk;
    this.#calls.set(chunk.toolCallId, { input });
    if (!inBrowser) return [chunk];
    const { input: value, ...call } = input;
    const inputTextDelta = JSON.stringify(value ?? null);
    return [
      { ...call, type: "tool-input-start" },
      { type: "tool-input-delta", toolCallId: chunk.toolCallId, inputTextDelta },
    ];
  }

  /** The chunk that makes the SDK run a call; `undefined` if the call already has a result. */
  request(toolCallId: unknown): ChatChunk | undefined {
    return this.#calls.get(toolCallId)?.input;
  }

  /**
   * Chunks that mark the denied calls as not the page's to run. Otherwise the SDK's
   * `lastAssistantMessageIsCompleteWithToolCalls` waits for their outputs, and nothing is sent.
   */
  denials(): ChatChunk[] {
    return [...this.#denied].flatMap((toolCallId) => {
      const approvalId = this.#approvals.get(toolCallId);
      if (approvalId === undefined) return [];
      return [
        { type: "tool-approval-response", approvalId, approved: false, providerExecuted: true },
        { type: "tool-output-denied", toolCallId },
      ];
    });
  }

  #noteDenial({ type, toolCallId, approvalId }: ChatChunk): void {
    if (type === "start-step" || type === "reset-step") this.#denied.clear();
    if (type === "tool-approval-request") this.#approvals.set(toolCallId, approvalId);
    if (type === "tool-output-denied") this.#denied.add(toolCallId);
  }

  /** Whether one of the open calls is among a message's parts. */
  isAnyIn(parts: readonly object[]): boolean {
    return parts.some((part) => this.#calls.has(Object(part).toolCallId));
  }

  /**
   * The outputs that a message's parts have for open calls, which the browser must have added.
   * `requestId` is that of the turn's request for the output, if it has requested it.
   */
  addedIn(
    parts: readonly object[],
  ): { requestId: string | undefined; toolCallId: string; answer: BrowserOutput }[] {
    return parts.map(Object).flatMap(({ toolCallId, state, preliminary, output, errorText }) => {
      const call = this.#calls.get(toolCallId);
      const isError = state === "output-error";
      if (!call || preliminary || (!isError && state !== "output-available")) return [];
      const answer = isError ? { errorText: String(errorText) } : { output };
      return { requestId: call.id, toolCallId, answer };
    });
  }
}
