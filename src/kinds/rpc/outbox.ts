/**
 * What a call at an agent still has to send to its caller.
 *
 * A handler never waits for its caller. If the stream is blocked, because the network or the worker
 * is slow, only this much is kept: the newest progress, the last log lines (`call-log.ts`), and the
 * end. Once the stream is writable again, they are sent in the order lines, progress, end. So a
 * call needs a bounded amount of memory, however much its handler reports.
 *
 * The next caller gets all of that again, since it is unknown what has reached the one before.
 */

import { Metadata, type ServerWritableStream, type status } from "@grpc/grpc-js";
import type { ErrorCode } from "../../base/errors.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { type CallLog, linesAfter } from "./call-log.ts";
import {
  type AcceptedMessage,
  BEGUN_TRAILER,
  type CallEvent,
  type CallRequest,
  CODE_TRAILER,
  EXIT_TRAILER,
} from "./protocol.ts";

/** The server's side of a call's stream. */
export type CallStream = ServerWritableStream<CallRequest, CallEvent>;

/** Why a call ends without an outcome of its handler. */
export interface Refusal {
  readonly status: status;
  readonly code: ErrorCode;
  readonly text: string;
  /** How the method's program ended. */
  readonly exit?: TaskFailure;
}

/** Ends a stream with a status. `notBegun`: the method has not begun, and never will. */
export function refuse(stream: CallStream, refusal: Refusal, notBegun: boolean): void {
  const { status, code, text, exit } = refusal;
  const metadata = new Metadata();
  metadata.set(CODE_TRAILER, code);
  if (notBegun) metadata.set(BEGUN_TRAILER, "no");
  if (exit) metadata.set(EXIT_TRAILER, Buffer.from(JSON.stringify(exit)));
  stream.emit("error", { code: status, details: text, metadata });
}

/** Buffers the messages of one call. */
export class Outbox {
  #stream: CallStream | undefined;
  readonly #log: CallLog;
  /** How many lines of the log have been sent, or skipped. */
  #linesSent = 0;
  /** The newest progress, and whether it still has to be sent. */
  #progress: CallEvent | undefined;
  #progressWaits = false;
  #end: CallEvent | undefined;
  #sent = false;
  #closed = false;

  constructor(log: CallLog) {
    this.#log = log;
  }

  /** The result or failure, once there is one. */
  get last(): CallEvent | undefined {
    return this.#end;
  }

  /** Approximate size of all that it keeps. */
  get bytes(): number {
    return this.#log.bytes + bytesIn(this.#progress) + bytesIn(this.#end);
  }

  /** Whether the result was sent to any caller. */
  get sent(): boolean {
    return this.#sent;
  }

  /** Sends everything that is kept to a new caller, and from now on the rest. */
  attach(stream: CallStream, how: AcceptedMessage | undefined): void {
    this.#stream = stream;
    this.#progressWaits = this.#progress !== undefined;
    if (stream.request.countsLog) this.#linesSent = 0;
    stream.on("drain", () => {
      if (stream === this.#stream) this.#flush();
    });
    this.accept(how);
    this.#flush();
  }

  /** Tells the caller the state of the call. */
  accept(accepted: AcceptedMessage | undefined): void {
    if (accepted) this.#stream?.write({ event: "accepted", accepted });
  }

  /** A caller is gone. Returns whether the call has no caller now. */
  detach(stream: CallStream): boolean {
    if (stream !== this.#stream) return false;
    this.#stream = undefined;
    return true;
  }

  /** Tells the caller, if there is one, that another one has taken over. */
  dismiss(refusal: Refusal): void {
    const stream = this.#stream;
    this.#stream = undefined;
    if (stream && !stream.cancelled) refuse(stream, refusal, false);
  }

  /** Sends the progress, unless a newer one replaces it first. */
  progress(percent: number, detail: Buffer): void {
    if (this.#hasEnded) return;
    this.#progress = { event: "progress", progress: { percent, detail } };
    this.#progressWaits = true;
    this.#flush();
  }

  /** Sends lines of the log. */
  log(text: string): void {
    if (this.#end || text === "") return;
    this.#log.add(text);
    this.#flush();
  }

  /** Ends the call with its result or failure, after everything else. */
  end(last: CallEvent): void {
    if (this.#hasEnded) return;
    this.#end = last;
    this.#flush();
  }

  /** Ends the call with a status; unsent messages are dropped. */
  refuse(refusal: Refusal, notBegun: boolean): void {
    const stream = this.#stream;
    this.close();
    if (stream) refuse(stream, refusal, notBegun);
  }

  /** Sends nothing more, because the call will have no other caller. */
  close(): void {
    this.#closed = true;
    this.#stream = undefined;
    this.#progress = undefined;
    this.#end = undefined;
  }

  get #hasEnded(): boolean {
    return this.#closed || this.#end !== undefined;
  }

  #flush(): void {
    for (;;) {
      const stream = this.#stream;
      if (!stream || stream.writableNeedDrain) return;
      const next = this.#next(stream.request);
      if (next === undefined) return;
      stream.write(next);
      if (next !== this.#end) continue;
      this.#sent = true;
      this.#stream = undefined;
      stream.end();
    }
  }

  #next(request: CallRequest): CallEvent | undefined {
    if (this.#linesSent < this.#log.count) return this.#nextLines(request);
    const progress = this.#progressWaits ? this.#progress : undefined;
    this.#progressWaits = false;
    return progress ?? this.#end;
  }

  #nextLines({ countsLog }: CallRequest): CallEvent {
    const tail = this.#log.from(this.#linesSent);
    const log = countsLog
      ? { text: tail.lines.join("\n"), call: tail.call, first: tail.first }
      : { text: linesAfter(tail, this.#linesSent).join("\n") };
    if (!countsLog) this.#log.restart();
    this.#linesSent = this.#log.count;
    return { event: "log", log };
  }
}

function bytesIn(message: CallEvent | undefined): number {
  if (message === undefined) return 0;
  if (message.event === "result") return message.result.output.byteLength;
  if (message.event === "progress") return message.progress.detail.byteLength;
  return Buffer.byteLength(JSON.stringify(message));
}
