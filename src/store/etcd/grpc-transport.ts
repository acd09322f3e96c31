/**
 * A minimal gRPC client for the etcd driver, on top of our own HTTP/2 client (`http2/`). Each call
 * is one HTTP/2 stream. The request is sent as length-prefixed messages, and a `Reply` reassembles
 * the response's messages and reads the gRPC status from its trailers. `transport.ts` documents the
 * methods.
 */
import { outsideClock } from "../../base/events/outside.ts";
import type { TlsFiles } from "../../base/security/tls-files.ts";
import { addressText } from "../../base/text/address-text.ts";
import { type CancelTimer, systemClock } from "../../base/time/clock.ts";
import { SilenceLimits } from "../../base/time/silence.ts";
import { unlessThrows } from "../../base/unless-throws.ts";
import type { EtcdAddress } from "./etcd-options.ts";
import { Http2Connection } from "./http2/connection.ts";
import { encodeFields, type Fields } from "./http2/hpack.ts";
import { openSocket } from "./http2/socket.ts";
import type { Exchange, ExchangeFailure, Stream } from "./http2/stream.ts";
import { framed, MessageReader, MessageTooLargeError } from "./message-reader.ts";
import { RPC_CODE } from "./rpc-code.ts";
import {
  type Duplex,
  type DuplexCall,
  type Headers,
  RpcError,
  type Transport,
  type UnaryCall,
} from "./transport.ts";

/** Largest message accepted from a server. */
export const RECEIVE_BYTES_MAX = 67_108_864;

/** gRPC codes for HTTP statuses, for when something other than a gRPC server answered. */
const BY_HTTP_STATUS: Readonly<Record<string, number>> = {
  "400": RPC_CODE.INTERNAL,
  "401": RPC_CODE.UNAUTHENTICATED,
  "403": RPC_CODE.PERMISSION_DENIED,
  "404": RPC_CODE.UNIMPLEMENTED,
  "413": RPC_CODE.RESOURCE_EXHAUSTED,
};

/**
 * gRPC to one etcd server over one {@link Http2Connection} at a time: it connects with the first
 * call, and again after the connection was lost.
 */
export class GrpcTransport implements Transport {
  readonly #address: EtcdAddress;
  readonly #tls: TlsFiles | undefined;
  /** The timeouts of calls, which fire when nothing has been received for too long. */
  readonly #silences = new SilenceLimits(outsideClock(systemClock));
  #connection: Http2Connection | undefined;
  /**
   * Caches the encoded HTTP/2 header block of each method. The blocks include `#headers`, so they
   * are discarded when a call has other headers, such as a new token.
   */
  #headerBlocks = new Map<string, Buffer>();
  #headers: Headers | undefined;

  constructor(address: EtcdAddress, tls: TlsFiles | undefined) {
    this.#address = address;
    this.#tls = tls;
  }

  /** The current connection. Opens a new one if there is none that accepts requests. */
  get connection(): Http2Connection {
    if (!this.#connection?.usable) {
      this.#connection = new Http2Connection(systemClock, (onBytes) =>
        openSocket(this.#address, this.#tls?.(), onBytes),
      );
    }
    return this.#connection;
  }

  unary<Answer>(call: UnaryCall<Answer>): Promise<Answer> {
    const { method, request, headers, timeoutMs, mostMs, decode } = call;
    return new Promise((resolve, reject) => {
      let answer: { readonly is: Answer } | undefined;
      let cancelTimer: CancelTimer = () => {};
      const reply = new Reply(
        (message) => {
          answer = { is: decode(message) };
        },
        (error) => {
          cancelTimer();
          if (error === undefined && answer !== undefined) resolve(answer.is);
          else reject(error ?? new RpcError(RPC_CODE.INTERNAL, "the response has no message"));
        },
      );
      // Not assigned to `reply.send` directly: V8 allocates such a function in the old generation,
      // where it would keep all of this call's data alive until the next full garbage collection.
      const send = () => {
        reply.stream = this.#request(method, headers, framed(request), reply);
      };
      if (!call.staysOnConnection) reply.send = send;
      send();
      // When a large request or response last made progress on this connection.
      const heardAt = () => reply.stream?.lastProgressAt ?? 0;
      cancelTimer = this.#silences.limit({ ms: timeoutMs, heardAt, mostMs }, () => {
        // If data are still flowing, it is the overall limit `mostMs` that was reached.
        const slow = systemClock.monotonic() < heardAt() + timeoutMs;
        reply.giveUp(slow ? tooSlow(mostMs) : unanswered(timeoutMs, reply.stream?.begun));
      });
    });
  }

  duplex<Message>({ method, headers, decode, onMessage, onEnd }: DuplexCall<Message>): Duplex {
    const reply = new Reply(
      (message) => onMessage(decode(message)),
      (error) => {
        onEnd(error ?? new RpcError(RPC_CODE.UNAVAILABLE, "The server ended the stream."));
      },
    );
    const stream = this.#request(method, headers, undefined, reply);
    reply.stream = stream;
    return {
      send: (message) => {
        if (!reply.over) stream.send(framed(message));
      },
      hold: (held) => stream.hold(held && !reply.over),
      cancel: () => reply.giveUp(new RpcError(RPC_CODE.CANCELLED, "cancelled")),
    };
  }

  close(): void {
    this.#connection?.leave();
  }

  #request(method: string, headers: Headers, body: Buffer | undefined, exchange: Exchange): Stream {
    return this.connection.request(this.#headerBlockOf(method, headers), body, exchange);
  }

  #headerBlockOf(method: string, headers: Headers): Buffer {
    if (headers !== this.#headers) {
      this.#headers = headers;
      this.#headerBlocks = new Map();
    }
    const known = this.#headerBlocks.get(method);
    if (known !== undefined) return known;
    const { host, port } = this.#address;
    const block = encodeFields(
      new Map([
        [":method", "POST"],
        [":scheme", this.#tls === undefined ? "http" : "https"],
        [":path", `/etcdserverpb.${method}`],
        [":authority", addressText({ host, port })],
        ["te", "trailers"],
        ["content-type", "application/grpc"],
        ...Object.entries(headers),
      ]),
    );
    this.#headerBlocks.set(method, block);
    return block;
  }
}

/** The answer to a call: its messages, and how it ended. */
class Reply implements Exchange {
  readonly #messages = new MessageReader(RECEIVE_BYTES_MAX);
  readonly #onMessage: (message: Buffer) => void;
  readonly #onEnd: (error: RpcError | undefined) => void;
  #httpStatus = "";
  /** Whether the server speaks gRPC and not only HTTP. */
  #isGrpc = false;
  #error: RpcError | undefined;
  #hasStatus = false;
  stream: Stream | undefined;
  /**
   * Sends the request again, on a new connection. Unset for duplex streams and for calls that must
   * stay on their connection.
   */
  send: (() => void) | undefined;
  /** Whether the call has ended and `onEnd` has been called. */
  over = false;

  constructor(onMessage: (message: Buffer) => void, onEnd: (error: RpcError | undefined) => void) {
    this.#onMessage = onMessage;
    this.#onEnd = onEnd;
  }

  get partial(): boolean {
    return this.#messages.partial;
  }

  onFields(fields: Fields): void {
    this.#httpStatus = fields.get(":status") ?? this.#httpStatus;
    this.#isGrpc ||= fields.get("content-type")?.startsWith("application/grpc") === true;
    const status = fields.get("grpc-status");
    if (status === undefined) return;
    this.#hasStatus = true;
    const code = Number(status);
    const text = plainText(fields.get("grpc-message") ?? "");
    this.#error = code === RPC_CODE.OK ? undefined : new RpcError(code, text);
  }

  onData(bytes: Buffer): void {
    // The body of a proxy's error is not a gRPC message.
    if (this.#httpStatus !== "200" || this.over) return;
    try {
      this.#messages.read(bytes, (message) => {
        if (!this.over) this.#onMessage(message);
      });
    } catch (error) {
      const tooLarge = error instanceof MessageTooLargeError;
      const code = tooLarge ? RPC_CODE.RESOURCE_EXHAUSTED : RPC_CODE.INTERNAL;
      this.giveUp(new RpcError(code, error instanceof Error ? error.message : String(error)));
    }
  }

  onEnd(): void {
    if (this.#hasStatus) {
      this.#end(this.#error);
      return;
    }
    const code = BY_HTTP_STATUS[this.#httpStatus] ?? RPC_CODE.UNAVAILABLE;
    // etcd ends its TLS calls in this way when it is stopped.
    const text = this.#isGrpc
      ? "the server ended the call without a response; it may be shutting down"
      : `no gRPC server answered: HTTP status ${this.#httpStatus}`;
    this.#end(new RpcError(code, text));
  }

  onFailed({ text, sent, moves }: ExchangeFailure): void {
    // The server asked us to reconnect (`moves`) before it processed the request, so the request
    // can safely be sent again on the next connection.
    if (moves && !sent && this.send && !this.over) this.send();
    else this.#end(new RpcError(RPC_CODE.UNAVAILABLE, text, sent, moves));
  }

  /** Ends the call from this side. */
  giveUp(error: RpcError): void {
    if (this.over) return;
    this.stream?.cancel();
    this.#end(error);
  }

  #end(error: RpcError | undefined): void {
    if (this.over) return;
    this.over = true;
    this.#onEnd(error);
  }
}

function unanswered(ms: number, sent: boolean | undefined): RpcError {
  return new RpcError(RPC_CODE.DEADLINE_EXCEEDED, `no answer within ${Math.round(ms)} ms`, sent);
}

function tooSlow(ms: number): RpcError {
  const text = `The response has not arrived in full within ${Math.round(ms)} ms.`;
  return new RpcError(RPC_CODE.RESOURCE_EXHAUSTED, text);
}

/** Decodes a status text that the server had encoded for a header field. */
function plainText(text: string): string {
  return unlessThrows(() => decodeURIComponent(text)) ?? text;
}
