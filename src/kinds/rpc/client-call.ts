/**
 * Reads the gRPC stream of one call on the worker's side. The agent sends `accepted`, then any
 * progress and log messages, and finally a result or failure. `ClientCall` tracks the call's state,
 * passes progress and log lines to the task, and resolves `ending` with the outcome.
 */
import { type ClientReadableStream, Metadata, type ServiceError, status } from "@grpc/grpc-js";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { relayLog } from "./call-log.ts";
import type { CallOptions } from "./call-options.ts";
import { type CallState, changeOfEvent, isBegun, nextState } from "./call-state.ts";
import { errorOf } from "./failure-message.ts";
import { type CallEvent, decodeValue } from "./protocol.ts";
import { AgentProtocolError } from "./rpc-errors.ts";

/** Longest wait for the agent's first message, which normally comes at once. */
const ACCEPT_MS_MAX = 20_000;
/**
 * The shorter wait for a call that the agent records in the store. Giving up early is safe there,
 * because the record shows whether the call was accepted.
 */
const RECORDED_MS_MAX = 5_000;
/** Longest wait for the stream to close after the outcome has arrived. */
const END_MS_MAX = 5_000;

type ClientStream = ClientReadableStream<CallEvent>;

/** How a call ended: with its handler's outcome, or with a status. */
export type CallEnd =
  | { readonly kind: "result"; readonly output: unknown }
  | { readonly kind: "failure"; readonly error: Error }
  | { readonly kind: "status"; readonly error: ServiceError };

/** The caller's side of a call; progress and log lines go to the task's context. */
export class ClientCall {
  readonly #stream: ClientStream;
  readonly #context: CallOptions["context"];
  readonly #ending = Promise.withResolvers<CallEnd>();
  /** Resolves when the call has ended; never rejects. */
  readonly ending: Promise<CallEnd> = this.#ending.promise;
  readonly #clock: Clock;
  readonly #listener: StreamListener;
  readonly #cancelAcceptTimer: CancelTimer;
  #state: CallState = "offered";
  #hasEnded = false;
  /** Whether the stream's final gRPC status has arrived. */
  #closed = false;

  constructor(stream: ClientStream, options: CallOptions, listener: StreamListener) {
    const { context, isRecorded, directory } = options;
    this.#stream = stream;
    this.#context = context;
    this.#clock = directory.runtime.clock;
    this.#listener = listener;
    stream.on("data", (event: CallEvent) => this.#onEvent(event));
    stream.on("status", () => {
      this.#closed = true;
    });
    stream.on("error", (error: ServiceError) => this.#end({ kind: "status", error }));
    stream.on("end", () => this.#endAsUnavailable("The stream ended without a result."));
    const ms = isRecorded ? RECORDED_MS_MAX : ACCEPT_MS_MAX;
    this.#cancelAcceptTimer = this.#clock.after(ms, () =>
      this.break(`The call was not accepted within ${ms} ms.`),
    );
  }

  /** The last state that the agent has reported on this stream. */
  get state(): CallState {
    return this.#state;
  }

  /** Ends the call as if its connection had broken. */
  break(details: string): void {
    this.#endAsUnavailable(details);
    this.cancel();
  }

  cancel(): void {
    this.#stream.cancel();
  }

  /**
   * Releases the stream. A call without an outcome is cancelled. A finished call gets time to close
   * normally, because servers drop connections on which many streams are reset.
   */
  close(): void {
    if (!this.#hasEnded) this.cancel();
    else if (!this.#closed) {
      const cancel = this.#clock.after(END_MS_MAX, () => this.cancel());
      this.#stream.once("status", cancel);
    }
  }

  #onEvent(event: CallEvent): void {
    this.#cancelAcceptTimer();
    if (this.#hasEnded) return;
    const before = this.#state;
    this.#state = nextState(before, changeOfEvent(event, before));
    if (isBegun(this.#state) && !isBegun(before)) this.#listener.onBegin();
    if (this.#state === "rebooting" && before !== "rebooting") this.#listener.onReboot();
    try {
      this.#deliver(event);
    } catch (cause) {
      const text = "The agent sent an unreadable message.";
      this.#end({ kind: "failure", error: new AgentProtocolError(text, { cause }) });
      this.cancel();
    }
  }

  #deliver(event: CallEvent): void {
    switch (event.event) {
      case "progress": {
        const { percent, detail } = event.progress;
        this.#context.progress(percent, decodeValue(detail) as never);
        return;
      }
      case "log": {
        const { text, call, first = 0 } = event.log;
        if (call) relayLog(this.#context, { call, first, lines: text.split("\n") });
        else this.#context.log(text);
        return;
      }
      case "result":
        this.#end({ kind: "result", output: decodeValue(event.result.output) });
        return;
      case "failure":
        this.#end({ kind: "failure", error: errorOf(event.failure) });
        return;
      default:
      // The call is accepted, or a newer agent sent something that can be ignored.
    }
  }

  #endAsUnavailable(details: string): void {
    const fields = { code: status.UNAVAILABLE, details, metadata: new Metadata() };
    this.#end({ kind: "status", error: Object.assign(new Error(details), fields) });
  }

  #end(ending: CallEnd): void {
    this.#cancelAcceptTimer();
    this.#hasEnded = true;
    this.#ending.resolve(ending);
  }
}

/** What happens during a call. */
export interface StreamListener {
  /** The method has begun, or had before. */
  onBegin(): void;
  onReboot(): void;
}
