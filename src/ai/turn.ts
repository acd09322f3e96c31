/**
 * A turn is one call of `runAgent`: the model and its tools take a conversation to the assistant's
 * next message. `Turn` holds the state that the turn's model calls, tool calls and approvals share.
 *
 * It also provides a way to fail the turn from code that the AI SDK calls. Throwing there would not
 * work, because the SDK catches a tool's error and reports it to the model.
 */

import type { TaskContext } from "../index.ts";
import { BrowserCalls } from "./browser-calls.ts";
import { TurnCallbacks } from "./callbacks.ts";
import { Downloads } from "./downloads.ts";
import type { RunAgentOptions } from "./options.ts";
import type { SdkCall } from "./sdk.ts";
import type { ToolCall } from "./tool-call.ts";
import { Transcript } from "./transcript.ts";

/** What is known of one tool call, from the recorded response that contains it. */
export interface ToolCallInfo {
  /** The id by which browsers answer the call. It is the same in each replay. */
  readonly approvalId: string;
  /**
   * The tools that had an approval policy when the model responded. A replay uses this list, even
   * if a deploy has changed the policies.
   */
  readonly guarded: readonly string[] | "all";
  /** The parsed call, once it has been handed to the SDK as valid. */
  validCall?: ToolCall;
}

/** Builds the name of a turn's step from the option `as` and `parts`, as in `agent:model:1`. */
export function stepName({ as = "agent" }: RunAgentOptions, ...parts: (string | number)[]): string {
  return [as, ...parts].join(":");
}

/** One call of `runAgent`. */
export class Turn {
  readonly ctx: TaskContext;
  /** The user's settings for the SDK's `streamText`. */
  readonly settings: SdkCall;
  readonly options: RunAgentOptions;
  /** The name of the task's stream for live output, or `false` for none. */
  readonly stream: string | false;
  /** Writes the assistant's message to the task's streams. */
  readonly transcript: Transcript;
  readonly downloads: Downloads;
  readonly callbacks: TurnCallbacks;
  /** By id: the tool calls of the recorded responses. */
  readonly toolCalls: Map<string, ToolCallInfo> = new Map();
  /** By id: the outputs of tool calls, which the SDK may not have passed on yet. */
  readonly outputs: Map<string, unknown> = new Map();
  readonly browserCalls: BrowserCalls;
  readonly #failure = Promise.withResolvers<never>();
  #hasFailed = false;

  constructor(ctx: TaskContext, settings: SdkCall, options: RunAgentOptions, messageId: string) {
    this.ctx = ctx;
    this.settings = settings;
    this.options = options;
    this.transcript = new Transcript(ctx, messageId, options);
    this.stream = this.transcript.stream;
    this.downloads = new Downloads(settings.experimental_download);
    this.callbacks = new TurnCallbacks(settings);
    this.browserCalls = new BrowserCalls(this);
    this.#failure.promise.catch(() => {});
  }

  stepName(...parts: (string | number)[]): string {
    return stepName(this.options, ...parts);
  }

  /** Writes a UI event to the turn's stream. Does nothing without an event or a stream. */
  async write(chunk: { readonly type: string } | undefined): Promise<void> {
    if (chunk) await this.transcript.write(chunk);
  }

  /**
   * Fails the turn: `watch` rejects with the error. The returned promise never settles, so the SDK,
   * which awaits it, goes no further and tells the model nothing.
   */
  fail(error: unknown): Promise<never> {
    this.#hasFailed = true;
    this.#failure.reject(error);
    return new Promise(() => {});
  }

  /** Calls `work`. If the turn has failed, returns a promise that never settles instead. */
  unlessFailed<Out>(work: () => Promise<Out>): Promise<Out> {
    return this.#hasFailed ? new Promise(() => {}) : work();
  }

  /** Settles like `work`, or rejects as soon as the turn fails. */
  watch<Out>(work: Promise<Out>): Promise<Out> {
    return Promise.race([work.catch((error) => this.fail(error)), this.#failure.promise]);
  }
}
