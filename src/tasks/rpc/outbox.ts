/**
 * What a call at an agent still has to send to its caller.
 *
 * A handler never waits for its caller. If the stream is blocked, because the network or the worker
 * is slow, only this much is kept: the newest progress, {@link LOG_BYTES_MAX} of log lines (the
 * oldest are dropped, and the log says how many), and the end. Once the stream has room again, they
 * are sent in the order lines, progress, end. So a call needs a bounded amount of memory, however
 * much its handler reports.
 *
 * The same is kept while there is no caller. The next one always gets the newest progress and the
 * end, since nobody knows what had reached the one before.
 */
import { Metadata, type ServerWritableStream, type status } from "@grpc/grpc-js";
import type { ErrorCode } from "../../base/errors.ts";
import { logLines } from "../../task/log.ts";
import {
  type AcceptedMessage,
  type CallEvent,
  type CallRequest,
  CODE_TRAILER,
} from "./protocol.ts";

/** Approximate limit for the waiting log lines of a call, in bytes. */
export const LOG_BYTES_MAX = 65_536;

/** The server's side of a call's stream. */
export type CallStream = ServerWritableStream<CallRequest, CallEvent>;

/** Why a call ends without an outcome of its handler. */
export interface Refusal {
  readonly status: status;
  readonly code: ErrorCode;
  readonly text: string;
}

/** Ends a stream with a status. */
export function refuse(stream: CallStream, { status, code, text }: Refusal): void {
  const metadata = new Metadata();
  metadata.set(CODE_TRAILER, code);
  stream.emit("error", { code: status, details: text, metadata });
}

/** Buffers the messages of one call. */
export class Outbox {
  #stream: CallStream | undefined;
  readonly #lines: string[] = [];
  #bytes = 0;
  #leftOut = 0;
  /** The newest progress, and whether it still has to be sent. */
  #progress: CallEvent | undefined;
  #progressWaits = false;
  #end: CallEvent | undefined;
  #sent = false;
  #closed = false;

  /** The result or failure, once there is one. */
  get last(): CallEvent | undefined {
    return this.#end;
  }

  /** Approximate size of all that it keeps. */
  get bytes(): number {
    return this.#bytes + bytesIn(this.#progress) + bytesIn(this.#end);
  }

  /** Whether the result was sent to any caller. */
  get sent(): boolean {
    return this.#sent;
  }

  /** Sends everything that is kept to a new caller, and from now on the rest. */
  attach(stream: CallStream, how: AcceptedMessage | undefined): void {
    this.#stream = stream;
    this.#progressWaits = this.#progress !== undefined;
    stream.on("drain", () => {
      if (stream === this.#stream) this.#flush();
    });
    if (how) this.accept(how);
    this.#flush();
  }

  /** Tells the caller the state of the call. */
  accept(accepted: AcceptedMessage): void {
    this.#stream?.write({ event: "accepted", accepted });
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
    if (stream && !stream.cancelled) refuse(stream, refusal);
  }

  /** Sends the progress, unless a newer one replaces it first. */
  progress(percent: number, detail: Buffer): void {
    if (this.#over) return;
    this.#progress = { event: "progress", progress: { percent, detail } };
    this.#progressWaits = true;
    this.#flush();
  }

  /** Sends lines of the log. */
  log(text: string): void {
    if (this.#over || text === "") return;
    // Only the end of a text that is too long.
    for (const line of logLines(text.slice(-LOG_BYTES_MAX))) {
      this.#lines.push(line);
      this.#bytes += sizeOf(line);
    }
    while (this.#bytes > LOG_BYTES_MAX) {
      this.#bytes -= sizeOf(this.#lines.shift() ?? "");
      this.#leftOut += 1;
    }
    this.#flush();
  }

  /** Ends the call with its result or failure, after everything else. */
  end(last: CallEvent): void {
    if (this.#over) return;
    this.#end = last;
    this.#flush();
  }

  /** Ends the call with a status; unsent messages are dropped. */
  refuse(refusal: Refusal): void {
    const stream = this.#stream;
    this.close();
    if (stream) refuse(stream, refusal);
  }

  /** Drops everything, because nobody listens any more. */
  close(): void {
    this.#closed = true;
    this.#stream = undefined;
    this.#lines.length = 0;
    this.#progress = undefined;
    this.#end = undefined;
  }

  get #over(): boolean {
    return this.#closed || this.#end !== undefined;
  }

  #flush(): void {
    for (;;) {
      const stream = this.#stream;
      if (!stream || stream.writableNeedDrain) return;
      const next = this.#next();
      if (next === undefined) return;
      stream.write(next);
      if (next !== this.#end) continue;
      this.#sent = true;
      this.#stream = undefined;
      stream.end();
    }
  }

  #next(): CallEvent | undefined {
    if (this.#lines.length > 0) return { event: "log", log: { text: this.#takeLines() } };
    const progress = this.#progressWaits ? this.#progress : undefined;
    this.#progressWaits = false;
    return progress ?? this.#end;
  }

  #takeLines(): string {
    const notice =
      this.#leftOut === 0
        ? []
        : [`… ${this.#leftOut} lines were dropped: they came faster than they could be sent`];
    const text = [...notice, ...this.#lines].join("\n");
    this.#lines.length = 0;
    this.#bytes = 0;
    this.#leftOut = 0;
    return text;
  }
}

function bytesIn(message: CallEvent | undefined): number {
  if (message === undefined) return 0;
  if (message.event === "result") return message.result.output.byteLength;
  if (message.event === "progress") return message.progress.detail.byteLength;
  return Buffer.byteLength(JSON.stringify(message));
}

/** A character has up to three bytes in UTF-8. */
function sizeOf(line: string): number {
  return 3 * line.length + 1;
}
