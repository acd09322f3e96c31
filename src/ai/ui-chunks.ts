/** Converts the parts of the SDK's stream to UI chunks, by the options of `runAgent`. */

import { withMetadata } from "../client/chat-parts.ts";
import { totalUsageOf } from "./callbacks.ts";
import { LIVE } from "./response.ts";
import { ai, jsonCopy, type SdkPart } from "./sdk.ts";
import type { Turn } from "./turn.ts";

const REDACTED = "An error occurred.";

/** The chunks of one turn. */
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

  /** The end of the turn, or of its part before a wait. */
  finish(steps: readonly ai.StepResult<ai.ToolSet>[]): ai.UIMessageChunk {
    const { finishReason, rawFinishReason } = steps.at(-1) as (typeof steps)[number];
    const totalUsage = totalUsageOf(steps);
    this.#collectMetadata({ type: "finish", finishReason, rawFinishReason, totalUsage });
    return this.#withPendingMetadata({ type: "finish", finishReason });
  }

  of(part: SdkPart, tools: ai.ToolSet): ai.UIMessageChunk | undefined {
    const { sendSources = true, onError, redactToolErrors } = this.#turn.options;
    this.#collectMetadata(part);
    const chunk = ai.toUIMessageChunk(part, {
      tools,
      sendSources,
      // A page needs a text, and an `onError` that only logs returns none.
      ...(onError && { onError: (error) => textOr(onError(error), REDACTED) }),
      ...(redactToolErrors !== undefined && { redactToolErrors }),
      // Before 7.0.171, ai lacks that option and always asks `onError`.
      ...(redactToolErrors === false && isToolError(part) && { onError: textForModel }),
    });
    return !chunk || LIVE.test(chunk.type) ? chunk : this.#withPendingMetadata(chunk);
  }

  #collectMetadata(part: SdkPart): void {
    const { options, transcript } = this.#turn;
    const messageMetadata = jsonCopy(options.messageMetadata?.({ part }));
    if (messageMetadata === undefined || messageMetadata === null) return;
    const chunk = { type: "message-metadata", messageMetadata };
    if (transcript.stream === false) void transcript.adder()(chunk);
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
