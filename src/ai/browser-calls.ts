/**
 * Decides when `runAgent` asks the browser to run its tools. A browser tool has no code in the
 * worker: the browser computes its output, and sends it to the workflow.
 *
 * One response of the model may call several tools, some in the worker and some in the browser. The
 * browser's calls are collected, and requested together once every other call has shown its result
 * or waits for an approval. The request ends the browser's stream, because a browser sends outputs
 * only after that. So asking earlier would hide the results of the other calls, and would count
 * their running time toward the browser tool's timeout.
 */

import { Turnstile } from "../base/async/turnstile.ts";
import { requireInteger } from "../base/values/options.ts";
import { type BrowserCall, browserPause } from "../client/chat-stream.ts";
import { browserOptionsOf } from "./browser-tools.ts";
import type { ai, SdkCall, SdkPart } from "./sdk.ts";
import type { ToolCall } from "./tool-call.ts";

/** What this file needs of a turn, which is one call of `runAgent`. */
interface TurnDeps {
  /** The user's settings for the SDK. */
  readonly settings: SdkCall;
  /** All tool calls that the model has made, by id. */
  readonly toolCalls: ReadonlyMap<string, { readonly validCall?: ToolCall }>;
  /** Writes to the stream that browsers read. */
  write(chunk: { readonly type: string }): Promise<void>;
}

/** The types of the parts that end a tool call. */
const RESULT_TYPES = ["tool-result", "tool-error", "tool-output-denied"];

/** Tracks the tool calls of one turn, and requests the outputs of those in the browser. */
export class BrowserCalls {
  readonly #turn: TurnDeps;
  /**
   * By tool call id: true while the call is waiting to be executed or is running, and false if it
   * has a result, waits for an approval, or is not ours to run. A call that has not appeared in the
   * stream yet has no entry.
   */
  readonly #isUnfinished = new Map<string, boolean>();
  /** By tool call id: the calls that the browser has not been asked to run yet. */
  readonly #unasked = new Map<string, { call: BrowserCall; asked: PromiseWithResolvers<void> }>();
  /**
   * A semaphore that applies `toolCallConcurrency` if there are browser tools. Under the SDK's own
   * limit, a call that waits for the browser would block the calls behind it.
   */
  readonly #limit: Turnstile | undefined;

  constructor(turn: TurnDeps) {
    this.#turn = turn;
    const { tools = {}, toolCallConcurrency: concurrency } = turn.settings;
    if (concurrency === undefined || !Object.values(tools).some(browserOptionsOf)) return;
    this.#limit = new Turnstile(requireInteger("toolCallConcurrency", concurrency, 1, 1e9));
  }

  /** Overrides for the SDK's settings: turns its concurrency limit off if ours applies. */
  get settings(): object {
    return this.#limit ? { toolCallConcurrency: undefined } : {};
  }

  /** Runs a call when `toolCallConcurrency` allows it. Browser tools do not count. */
  runWithinLimit<Out>(toolCallId: string, run: () => Promise<Out>): Promise<Out> {
    const executor = this.#executorOf(toolCallId);
    return this.#limit && executor && executor !== "browser" ? this.#limit.pass(run) : run();
  }

  /**
   * Adds the flag `inBrowser` to a chunk that announces a call of a browser tool, so that the
   * browser does not run the call before it is asked to. Returns other chunks unchanged.
   */
  withBrowserFlag(chunk: ai.UIMessageChunk): ai.UIMessageChunk {
    const isCall = chunk.type === "tool-input-available";
    const inBrowser = isCall && this.#executorOf(chunk.toolCallId) === "browser";
    return inBrowser ? ({ ...chunk, inBrowser } as ai.UIMessageChunk) : chunk;
  }

  /** Updates the state of a tool call from an event that has just been shown in the chat. */
  trackProgress(part: SdkPart): void {
    if (part.type === "tool-call") {
      this.#isUnfinished.set(part.toolCallId, this.#executorOf(part.toolCallId) !== undefined);
    } else if (part.type === "tool-approval-request" && !part.isAutomatic) {
      this.#isUnfinished.set(part.toolCall.toolCallId, false);
    } else if (RESULT_TYPES.includes(part.type) && !Object(part).preliminary) {
      this.#isUnfinished.set(Object(part).toolCallId, false);
    }
    this.#askIfIdle();
  }

  /** Notes that a call's approval has its answer, so that the SDK will run or deny it. */
  noteAnswer(toolCallId: string): void {
    this.#isUnfinished.set(toolCallId, this.#executorOf(toolCallId) !== undefined);
  }

  /** Queues a call for the browser. Resolves when the request has been written to the stream. */
  ask(call: BrowserCall): Promise<void> {
    const asked = Promise.withResolvers<void>();
    this.#unasked.set(call.toolCallId, { call, asked });
    this.#askIfIdle();
    return asked.promise;
  }

  /**
   * How a call is executed: `"step"`, `"task"` or `"browser"`. `undefined` if we do not execute it,
   * as when the model's provider does.
   */
  #executorOf(toolCallId: string) {
    const { validCall: call } = this.#turn.toolCalls.get(toolCallId) ?? {};
    return call?.part.providerExecuted ? undefined : call?.record.tool?.runs;
  }

  /** Requests all queued calls at once, unless some other call is still unseen or unfinished. */
  #askIfIdle(): void {
    if (this.#unasked.size === 0) return;
    for (const id of this.#turn.toolCalls.keys()) {
      const isUnfinished = this.#isUnfinished.get(id);
      if (isUnfinished === undefined || (isUnfinished && !this.#unasked.has(id))) return;
    }
    const waiting = [...this.#unasked.values()];
    this.#unasked.clear();
    const written = this.#turn.write(browserPause(waiting.map(({ call }) => call)));
    for (const { asked } of waiting) written.then(asked.resolve, asked.reject);
  }
}
