/** What the steps of one call of `runAgent` share. */

import { createDeferred } from "../base/async/deferred.ts";
import type { TaskContext } from "../index.ts";
import { BrowserCalls } from "./browser-calls.ts";
import { TurnCallbacks } from "./callbacks.ts";
import { Downloads } from "./downloads.ts";
import type { RunAgentOptions } from "./options.ts";
import type { SdkCall } from "./sdk.ts";
import type { ToolCall } from "./tool-call.ts";
import { Transcript } from "./transcript.ts";

/** What the record of a response says about each of its tool calls. */
export interface ToolCallFacts {
  readonly approvalId: string;
  /** The tools that had an approval policy then, which a deploy must not change in a replay. */
  readonly guarded: readonly string[] | "all";
  /** The call that runs, once the SDK has taken it as valid. */
  readonly call?: ToolCall;
}

/** The name of a step of the turn that has these options. */
export function stepName({ as = "agent" }: RunAgentOptions, ...parts: (string | number)[]): string {
  return [as, ...parts].join(":");
}

/** One call of `runAgent`. */
export class Turn {
  readonly ctx: TaskContext;
  readonly call: SdkCall;
  readonly options: RunAgentOptions;
  readonly stream: string | false;
  readonly transcript: Transcript;
  readonly downloads: Downloads;
  readonly callbacks: TurnCallbacks;
  /** By id: the tool calls of the recorded responses. */
  readonly toolCalls: Map<string, ToolCallFacts> = new Map();
  /** By id: the outputs of tool calls, which the SDK may not have passed on yet. */
  readonly outputs: Map<string, unknown> = new Map();
  readonly browserCalls: BrowserCalls;
  readonly #failure = createDeferred<never>();
  #hasFailed = false;

  constructor(ctx: TaskContext, call: SdkCall, options: RunAgentOptions, messageId: string) {
    this.ctx = ctx;
    this.call = call;
    this.options = options;
    this.transcript = new Transcript(ctx, messageId, options);
    this.stream = this.transcript.stream;
    this.downloads = new Downloads(call.experimental_download);
    this.callbacks = new TurnCallbacks(call);
    this.browserCalls = new BrowserCalls(this);
    this.#failure.promise.catch(() => {});
  }

  /** The name of one of its steps. */
  name(...parts: (string | number)[]): string {
    return stepName(this.options, ...parts);
  }

  /** Writes a chunk to the stream, if there is one. */
  async write(chunk: { readonly type: string } | undefined): Promise<void> {
    if (chunk) await this.transcript.write(chunk);
  }

  /** Fails the turn without throwing into the SDK, which would tell the model. Never settles. */
  fail(error: unknown): Promise<never> {
    this.#hasFailed = true;
    this.#failure.reject(error);
    return new Promise(() => {});
  }

  /** Calls `work`, unless the turn has failed. */
  unlessFailed<Out>(work: () => Promise<Out>): Promise<Out> {
    return this.#hasFailed ? new Promise(() => {}) : work();
  }

  /** Settles like `work`, or rejects as soon as the turn fails. */
  watch<Out>(work: Promise<Out>): Promise<Out> {
    return Promise.race([work.catch((error) => this.fail(error)), this.#failure.promise]);
  }
}
