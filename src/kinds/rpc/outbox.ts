/**
 * Buffers the messages that an agent sends to the calling worker while a method runs: log
 * lines, progress, and finally the result or failure. Each call has one `Outbox`.
 *
 * Normally a message is written to the gRPC stream at once. A method never waits for its caller, so
 * while the stream is blocked or no caller is connected, the outbox keeps only the last log lines,
 * the newest progress and the final message. It sends them in that order once it can. A call
 * therefore needs bounded memory, however much its method reports.
 *
 * A call can outlive its caller, and another attempt can attach to it. The new caller is sent the
 * kept messages again, because it is unknown which of them reached the previous one.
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

/** The gRPC error status with which a call ends instead of a result or failure of its method. */
export interface Refusal {
  readonly status: status;
  readonly code: ErrorCode;
  readonly text: string;
  /** How the method's child program exited, if it ran one that was stopped. */
  readonly exit?: TaskFailure;
}

/** Ends a stream with an error status. `notBegun` guarantees that the method never starts. */
export function refuse(stream: CallStream, refusal: Refusal, notBegun = true): void {
  const { status, code, text, exit } = refusal;
  const metadata = new Metadata();
  metadata.set(CODE_TRAILER, code);
  if (notBegun) metadata.set(BEGUN_TRAILER, "no");
  if (exit) metadata.set(EXIT_TRAILER, Buffer.from(JSON.stringify(exit)));
  stream.emit("error", { code: status, details: text, metadata });
}

/** Buffers the messages of one call. */
export class Outbox {
  /** The final message: the method's result or failure. */
  last: CallEvent | undefined;
  /** Whether that was written to any caller's stream. */
  sent = false;
  #stream: CallStream | undefined;
  readonly #log: CallLog;
  /** How many lines of the log have been sent, or skipped. */
  #linesSent = 0;
  /** The newest progress, and whether it still has to be sent. */
  #progress: CallEvent | undefined;
  #isProgressUnsent = false;
  #closed = false;

  constructor(log: CallLog) {
    this.#log = log;
  }

  /** Approximate size of all that it keeps. */
  get bytes(): number {
    return this.#log.bytes + bytesIn(this.#progress) + bytesIn(this.last);
  }

  /** Makes `stream` the caller. Sends it the call's state, then the kept messages. */
  attach(stream: CallStream, state: AcceptedMessage | undefined): void {
    this.#stream = stream;
    this.#isProgressUnsent = this.#progress !== undefined;
    // A caller with `countsLog` skips lines that it already has, so the log can be sent again.
    if (stream.request.countsLog) this.#linesSent = 0;
    stream.on("drain", () => {
      if (stream === this.#stream) this.#flush();
    });
    this.accept(state);
    this.#flush();
  }

  accept(accepted: AcceptedMessage | undefined): void {
    if (accepted) this.#stream?.write({ event: "accepted", accepted });
  }

  /** Notes that a stream has closed. Returns true if that stream was the current caller. */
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
    this.#isProgressUnsent = true;
    this.#flush();
  }

  log(text: string): void {
    if (this.last || text === "") return;
    this.#log.add(text);
    this.#flush();
  }

  /** Ends the call with its result or failure, after everything else. */
  end(last: CallEvent): void {
    if (this.#hasEnded) return;
    this.last = last;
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
    this.last = undefined;
  }

  get #hasEnded(): boolean {
    return this.#closed || this.last !== undefined;
  }

  /** Writes pending messages until none is left or the stream blocks. The final one ends it. */
  #flush(): void {
    for (;;) {
      const stream = this.#stream;
      if (!stream || stream.writableNeedDrain) return;
      const next = this.#next(stream.request);
      if (next === undefined) return;
      stream.write(next);
      if (next !== this.last) continue;
      this.sent = true;
      this.#stream = undefined;
      stream.end();
    }
  }

  #next(request: CallRequest): CallEvent | undefined {
    if (this.#linesSent < this.#log.count) return this.#nextLines(request);
    const progress = this.#isProgressUnsent ? this.#progress : undefined;
    this.#isProgressUnsent = false;
    return progress ?? this.last;
  }

  /**
   * Builds one message of all unsent log lines. For a caller with `countsLog` it includes their
   * position in the log. Other callers get only the text, and never get a line twice.
   */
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
