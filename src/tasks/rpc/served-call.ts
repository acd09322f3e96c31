/**
 * One call at an agent, from its admission to the end of its handler, and beyond.
 *
 * Its caller is one attempt at a task. When the connection breaks because the caller is gone,
 * either the handler is told to stop immediately, or the call is kept, which happens if the task is
 * for this agent only. A kept call continues without a caller until the next attempt takes it over.
 * It is told to stop if none has come within {@link KeepOptions.graceMs}, or as soon as the store
 * says that the task is over; while the store does not answer, it continues.
 */
import { createHash } from "node:crypto";
import { createDeferred } from "../../base/deferred.ts";
import { requireKnownKeys } from "../../base/options.ts";
import { outside } from "../../base/outside.ts";
import { PAYLOAD_BYTES_MAX, payloadOf } from "../../base/payload.ts";
import { untilOver } from "../../base/within.ts";
import { requireLogText } from "../../task/log.ts";
import { clampPercent, detailOf } from "../../task/task-kind.ts";
import { AgentEnd, type AgentEndWorld } from "./agent-end.ts";
import type { AgentCall, AgentMethod } from "./agent-method.ts";
import { failureMessage } from "./failure-message.ts";
import { type CallStream, Outbox, type Refusal } from "./outbox.ts";
import { type CallRequest, decodeValue, encodeValue } from "./protocol.ts";
import { busy, GONE, STALE } from "./refusals.ts";
import { CallAbortedError, type CallAbortReason } from "./rpc-errors.ts";

/** How often the store is asked about the task of a call without a caller. */
const LOOK_MS = 2_000;

/** What happens to calls without a caller. */
export interface KeepOptions extends AgentEndWorld {
  /** How long they continue; 0: not at all. */
  readonly graceMs: number;
  /** Whether the task still needs an attempt, as far as is known. */
  readonly isWanted: (request: CallRequest) => Promise<boolean>;
}

/** A call that this agent has accepted. */
export class ServedCall {
  readonly #with: KeepOptions;
  #request: CallRequest;
  /** Whether it waits for the end of an older call. */
  #waits: boolean;
  readonly #outbox = new Outbox();
  readonly #abort = new AbortController();
  readonly #done = createDeferred<void>();
  /** Ends the wait for another caller. */
  #caller: AbortController | undefined;
  #isOver = false;
  /** Set once the method has announced that it ends the agent. */
  #end: AgentEnd | undefined;

  constructor(stream: CallStream, options: KeepOptions, waits = false) {
    this.#with = options;
    this.#request = stream.request;
    this.#waits = waits;
    this.#listen(stream);
  }

  /** The request of the newest attempt; after the end of a kept call, with a digest as input. */
  get request(): CallRequest {
    return this.#request;
  }

  /** Aborts when the call must stop. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Resolves when the handler has ended, or will never start. */
  get done(): Promise<void> {
    return this.#done.promise;
  }

  /** Approximate size of what it keeps after its end; `undefined` if it has no outcome. */
  get bytes(): number | undefined {
    if (this.#outbox.last === undefined) return undefined;
    return this.#outbox.bytes + JSON.stringify(this.#request.headers).length;
  }

  /** Whether the call continues when its caller is gone. */
  get isKept(): boolean {
    return this.#request.keep === true && this.#with.graceMs > 0;
  }

  /** Whether this call, running or finished, does what another one asks for. */
  isFor(request: CallRequest): boolean {
    const { method, input, edition, outcomes, fence } = this.#request;
    if (!this.isKept || request.keep !== true || this.signal.aborted) return false;
    if (request.method !== method || request.edition !== edition) return false;
    if (!(this.#isOver ? digestOf(request.input) : request.input).equals(input)) return false;
    const { last, sent } = this.#outbox;
    // If an outcome was recorded since, a caller may have acted on this result already.
    if (!last || fence === request.fence || outcomes === request.outcomes) return true;
    return last.event === "result" && !sent;
  }

  /** Gives the call to another attempt, or to the same one on another connection. */
  takeOver(stream: CallStream): void {
    this.#request = { ...stream.request, input: this.#request.input };
    this.#caller?.abort();
    this.#outbox.dismiss(STALE);
    this.#listen(stream);
  }

  /** Tells the handler to stop; only the first reason counts. */
  abort(reason: CallAbortReason): void {
    this.#abort.abort(new CallAbortedError(reason));
    this.#caller?.abort();
  }

  /** Tells the caller that the call has ended, whatever the handler does. */
  refuse(refusal: Refusal): void {
    this.#outbox.refuse(refusal);
  }

  /** Drops the call before its handler has started. */
  drop(refusal: Refusal): void {
    this.refuse(refusal);
    this.#over();
  }

  /** Runs the handler and tells the caller its outcome. Never rejects. */
  async run(method: AgentMethod): Promise<void> {
    this.#waits = false;
    try {
      this.signal.throwIfAborted();
      const input = decodeValue(this.request.input);
      const returned = await outside(() => method(input, this.#context()));
      const result = payloadOf(returned, RESULT_RULES);
      await this.#end?.follow(result, this.signal);
      if (this.#end) this.refuse(GONE);
      else this.#outbox.end({ event: "result", result: { output: encodeValue(result) } });
    } catch (error) {
      if ((await this.#end?.isUnderWay(this.signal)) || this.#abortedHere()) this.refuse(GONE);
      else if (this.#abortReason === "preempted")
        this.refuse(busy("It has no room for idle tasks."));
      else this.#outbox.end({ event: "failure", failure: failureMessage(error) });
    } finally {
      this.#over();
    }
  }

  #over(): void {
    // An ended call only has to recognize its input, which may be large.
    if (this.isKept) this.#request = { ...this.#request, input: digestOf(this.#request.input) };
    this.#isOver = true;
    this.#caller?.abort();
    this.#done.resolve();
  }

  /** Whether the handler had to stop because the agent itself ends. */
  #abortedHere(): boolean {
    return this.#abortReason === "stopping" || this.#abortReason === "agent-lease-lost";
  }

  get #abortReason(): CallAbortReason | undefined {
    return this.signal.aborted ? (this.signal.reason as CallAbortedError).reason : undefined;
  }

  #listen(stream: CallStream): void {
    // gRPC also emits this after a regular end, where it is harmless.
    stream.on("cancelled", () => this.#disconnected(stream));
    this.#outbox.attach(stream, { waits: this.#waits, endsAgent: this.#end !== undefined });
    if (stream.cancelled) this.#disconnected(stream);
  }

  #disconnected(stream: CallStream): void {
    if (!this.#outbox.detach(stream) || this.#isOver) return;
    if (this.isKept) this.#awaitCaller();
    else {
      this.#outbox.close();
      this.abort("disconnected");
    }
  }

  async #awaitCaller(): Promise<void> {
    const { clock, graceMs, isWanted } = this.#with;
    const caller = new AbortController();
    this.#caller = caller;
    const { signal } = caller;
    const until = clock.monotonic() + graceMs;
    while (!signal.aborted) {
      const left = until - clock.monotonic();
      if (left <= 0) return this.abort("disconnected");
      await untilOver({ ms: Math.min(left, LOOK_MS), clock, signals: [signal] });
      if (signal.aborted) return;
      const wanted = await isWanted(this.#request).catch(() => true);
      if (!wanted && !signal.aborted) return this.abort("cancelled");
    }
  }

  #context(): AgentCall {
    const call = this;
    return {
      task: this.request.task,
      method: this.request.method,
      get attempt() {
        return call.request.attempt;
      },
      get fence() {
        return call.request.fence;
      },
      get headers() {
        return call.request.headers;
      },
      signal: this.signal,
      progress: (percent, detail) => {
        const valid = clampPercent(percent);
        this.#outbox.progress(valid, encodeValue(detailOf(detail)));
      },
      log: (text) => {
        requireLogText(text);
        this.#outbox.log(text);
      },
      endsAgent: async (options = {}) => {
        requireKnownKeys("call.endsAgent", options, ["within"]);
        const end = new AgentEnd(this.#with, this.request, options.within ?? "10m");
        await end.promise();
        this.#end = end;
        this.#outbox.accept({ endsAgent: true });
      },
    };
  }
}

function digestOf(input: Buffer): Buffer {
  return createHash("sha256").update(input).digest();
}

const RESULT_RULES = { what: "result", bytesMax: PAYLOAD_BYTES_MAX };
