/**
 * Decides when a turn asks the page for the outputs of browser tools: once each other call has been
 * shown with its result, or waits for an approval. A page sends outputs only after its stream has
 * ended, so asking earlier would hide those results, and would count their time toward a timeout.
 */

import { createDeferred, type Deferred } from "../base/async/deferred.ts";
import { type BrowserCall, browserPause } from "../client/chat-stream.ts";
import type { SdkPart } from "./sdk.ts";

interface CallsOfTurn {
  readonly toolCalls: ReadonlyMap<string, unknown>;
  write(chunk: { readonly type: string }): Promise<void>;
}

const RESULTS = ["tool-result", "tool-error", "tool-output-denied"];

/** The browser tools' calls of one turn. */
export class BrowserCalls {
  readonly #turn: CallsOfTurn;
  /** By id: whether a call that has been shown is still to be executed. */
  readonly #isDue = new Map<string, boolean>();
  /** By id: the calls that the page has not been asked for yet. */
  readonly #unasked = new Map<string, { call: BrowserCall; asked: Deferred<void> }>();

  constructor(turn: CallsOfTurn) {
    this.#turn = turn;
  }

  /** Notes a part of the SDK's stream that has been shown. */
  note(part: SdkPart, tools: Readonly<Record<string, { execute?: unknown }>>): void {
    if (part.type === "tool-call") {
      const isDue = !part.providerExecuted && Boolean(tools[part.toolName]?.execute);
      this.#isDue.set(part.toolCallId, isDue);
    } else if (part.type === "tool-approval-request" && !part.isAutomatic) {
      this.#isDue.set(part.toolCall.toolCallId, false);
    } else if (RESULTS.includes(part.type) && !Object(part).preliminary) {
      this.#isDue.set(Object(part).toolCallId, false);
    }
    this.#askIfIdle();
  }

  /** Notes that a call's approval has its answer, so that the SDK will run or deny it. */
  noteAnswer({ toolCallId, providerExecuted }: { toolCallId: string; providerExecuted?: boolean }) {
    this.#isDue.set(toolCallId, !providerExecuted);
  }

  /** Resolves when the page has been asked. */
  ask(call: BrowserCall): Promise<void> {
    const asked = createDeferred<void>();
    this.#unasked.set(call.toolCallId, { call, asked });
    this.#askIfIdle();
    return asked.promise;
  }

  #askIfIdle(): void {
    if (this.#unasked.size === 0) return;
    for (const id of this.#turn.toolCalls.keys()) {
      const isDue = this.#isDue.get(id);
      if (isDue === undefined || (isDue && !this.#unasked.has(id))) return;
    }
    const waiting = [...this.#unasked.values()];
    this.#unasked.clear();
    const written = this.#turn.write(browserPause(waiting.map(({ call }) => call)));
    for (const { asked } of waiting) written.then(asked.resolve, asked.reject);
  }
}
