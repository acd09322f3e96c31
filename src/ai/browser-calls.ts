/**
 * Decides when a turn asks the page for the outputs of browser tools: once each other call has been
 * shown with its result, or waits for an approval. A page sends outputs only after its stream has
 * ended, so asking earlier would hide those results, and would count their time toward a timeout.
 */

import { createDeferred, type Deferred } from "../base/async/deferred.ts";
import { Turnstile } from "../base/async/turnstile.ts";
import { requireInteger } from "../base/values/options.ts";
import { type BrowserCall, browserPause } from "../client/chat-stream.ts";
import { browserOptionsOf } from "./browser-tools.ts";
import type { ai, SdkCall, SdkPart } from "./sdk.ts";
import type { ToolCall } from "./tool-call.ts";

interface CallsOfTurn {
  readonly call: SdkCall;
  readonly toolCalls: ReadonlyMap<string, { readonly call?: ToolCall }>;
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
  /** Applies `toolCallConcurrency`. In the SDK, a waiting call would block those behind it. */
  readonly #limit: Turnstile | undefined;

  constructor(turn: CallsOfTurn) {
    this.#turn = turn;
    const { tools = {}, toolCallConcurrency: most } = turn.call;
    if (most === undefined || !Object.values(tools).some(browserOptionsOf)) return;
    this.#limit = new Turnstile(requireInteger("toolCallConcurrency", most, 1, 1e9));
  }

  /** The settings for the SDK's calls. */
  get settings(): object {
    return this.#limit ? { toolCallConcurrency: undefined } : {};
  }

  /** Runs a call when `toolCallConcurrency` allows it. Browser tools do not count. */
  limited<Out>(toolCallId: string, run: () => Promise<Out>): Promise<Out> {
    const runs = this.#runs(toolCallId);
    return this.#limit && runs && runs !== "browser" ? this.#limit.pass(run) : run();
  }

  /** The chunk, with a flag if it shows a call that the page must not run before it is asked. */
  marked(chunk: ai.UIMessageChunk): ai.UIMessageChunk {
    const isCall = chunk.type === "tool-input-available";
    const inBrowser = isCall && this.#runs(chunk.toolCallId) === "browser";
    return inBrowser ? ({ ...chunk, inBrowser } as ai.UIMessageChunk) : chunk;
  }

  /** Notes a part of the SDK's stream that has been shown. */
  note(part: SdkPart): void {
    if (part.type === "tool-call") {
      this.#isDue.set(part.toolCallId, this.#runs(part.toolCallId) !== undefined);
    } else if (part.type === "tool-approval-request" && !part.isAutomatic) {
      this.#isDue.set(part.toolCall.toolCallId, false);
    } else if (RESULTS.includes(part.type) && !Object(part).preliminary) {
      this.#isDue.set(Object(part).toolCallId, false);
    }
    this.#askIfIdle();
  }

  /** Notes that a call's approval has its answer, so that the SDK will run or deny it. */
  noteAnswer(toolCallId: string): void {
    this.#isDue.set(toolCallId, this.#runs(toolCallId) !== undefined);
  }

  /** Resolves when the request for the call's output has been written to the stream. */
  ask(call: BrowserCall): Promise<void> {
    const asked = createDeferred<void>();
    this.#unasked.set(call.toolCallId, { call, asked });
    this.#askIfIdle();
    return asked.promise;
  }

  #runs(toolCallId: string) {
    const { call } = this.#turn.toolCalls.get(toolCallId) ?? {};
    return call?.part.providerExecuted ? undefined : call?.record.tool?.runs;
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
