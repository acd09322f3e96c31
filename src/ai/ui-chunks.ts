/**
 * Converts the events of the AI SDK's `streamText` ("parts") into the events that browsers get
 * ("chunks"), for `runAgent`. It applies the options that decide what users see: `sendSources`,
 * `onError`, `redactToolErrors` and `messageMetadata`.
 *
 * The values of `messageMetadata` are not written as chunks of their own, but attached to the next
 * chunk that is written. A replay skips as many writes as are stored, so the number of writes must
 * not depend on what that function returns.
 */

import { withMetadata } from "../client/chat-parts.ts";
import { totalUsageOf } from "./callbacks.ts";
import { LIVE } from "./response.ts";
import { ai, jsonCopy, type SdkPart } from "./sdk.ts";
import type { Turn } from "./turn.ts";

const REDACTED = "An error occurred.";

/** Creates the chunks of one turn, which is one call of `runAgent`. */
export class UiChunks {
  readonly #turn: Turn;
  /** The metadata that the next written chunk will carry. */
  #metadata: unknown[] = [];

  constructor(turn: Turn) {
    this.#turn = turn;
  }

  start(): ai.UIMessageChunk {
    this.#collectMetadata({ type: "start" });
    return this.#withPendingMetadata({ type: "start", messageId: this.#turn.transcript.id });
  }

  /** The chunk that ends the turn, or interrupts it before a wait for approvals. */
  finish(steps: readonly ai.StepResult<ai.ToolSet>[]): ai.UIMessageChunk {
    const { finishReason, rawFinishReason } = steps.at(-1) as (typeof steps)[number];
    const totalUsage = totalUsageOf(steps);
    this.#collectMetadata({ type: "finish", finishReason, rawFinishReason, totalUsage });
    return this.#withPendingMetadata({ type: "finish", finishReason });
  }

  /** The chunk for a part; `undefined` if the part has none. */
  of(part: SdkPart, tools: ai.ToolSet): ai.UIMessageChunk | undefined {
    const { sendSources = true, onError, redactToolErrors = true } = this.#turn.options;
    this.#collectMetadata(part);
    const chunk = ai.toUIMessageChunk(part, {
      tools,
      sendSources,
      // A browser needs a text, and an `onError` that only logs returns none.
      ...(onError && { onError: (error) => textOr(onError(error), REDACTED) }),
      redactToolErrors,
      // Before version 7.0.171, the SDK lacks `redactToolErrors` and always calls `onError`.
      ...(!redactToolErrors && isToolError(part) && { onError: textForModel }),
    });
    // A `LIVE` chunk, such as text, was already written while the model answered, so it cannot
    // carry the metadata.
    return !chunk || LIVE.test(chunk.type) ? chunk : this.#withPendingMetadata(chunk);
  }

  /**
   * Calls the user's `messageMetadata`, and keeps the result for the next chunk. With
   * `stream: false` no chunks are written, so the result is added to the message directly.
   */
  #collectMetadata(part: SdkPart): void {
    const { options, transcript } = this.#turn;
    const messageMetadata = jsonCopy(options.messageMetadata?.({ part }));
    if (messageMetadata === undefined || messageMetadata === null) return;
    const chunk = { type: "message-metadata", messageMetadata };
    if (transcript.stream === false) void transcript.appWriter()(chunk);
    else this.#metadata.push(messageMetadata);
  }

  #withPendingMetadata(chunk: ai.UIMessageChunk): ai.UIMessageChunk {
    return withMetadata(chunk, this.#metadata.splice(0));
  }
}

/** Whether a part is an invalid call or a failure of one of the application's tools. */
function isToolError(part: SdkPart): boolean {
  if (part.type === "tool-error") return !part.providerExecuted;
  return part.type === "tool-call" && part.invalid === true && !part.providerExecuted;
}

/** What the SDK tells the model about a tool's error. */
function textForModel(error: unknown): string {
  return typeof error === "string" || error instanceof Error ? String(error) : REDACTED;
}

function textOr(given: unknown, otherwise: string): string {
  return typeof given === "string" ? given : otherwise;
}
