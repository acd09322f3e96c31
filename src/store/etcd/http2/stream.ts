/**
 * The state of one request on the etcd driver's HTTP/2 connection. The gRPC layer uses a
 * {@link Stream} to send more data or to cancel, and receives the response through its
 * {@link Exchange}. The connection (`connection.ts`) does the I/O, and updates the stream's public
 * fields.
 */
import type { Holders } from "./holders.ts";
import type { Fields } from "./hpack.ts";

/** Receives the answer to a request. */
export interface Exchange {
  /** Header fields of the answer: before its data, after them, or both. */
  onFields(fields: Fields): void;
  /** Whether the data so far end in the middle of a gRPC message. */
  readonly partial: boolean;
  /** Some of its data; the memory is reused afterwards. */
  onData(bytes: Buffer): void;
  /** The answer is complete. Nothing follows. */
  onEnd(): void;
  /** The answer failed or was cut off. Nothing follows. */
  onFailed(failure: ExchangeFailure): void;
}

/** Why a stream ended before its answer was complete. */
export interface ExchangeFailure {
  readonly text: string;
  /** Whether the server may have processed the request. */
  readonly sent: boolean;
  /**
   * The server handled requests and then asked us to reconnect. That is no failure: proxies do so
   * after a number of requests.
   */
  readonly moves?: boolean;
}

/** The connection of a stream. */
export interface StreamOwner {
  /**
   * Time of the last progress: the server read more of our data, or sent more of an incomplete
   * answer. Everything else on the connection may have to wait behind that.
   */
  readonly lastProgressAt: number;
  /** The streams that keep the process alive. */
  readonly holders: Holders;
  /** Sends the unsent data of the stream, as far as flow control allows. */
  pump(stream: Stream): void;
  /** Abandons the stream and tells the server. */
  drop(stream: Stream): void;
}

/** A request with its answer. */
export class Stream {
  /** The encoded request headers. */
  readonly block: Buffer;
  readonly exchange: Exchange;
  readonly #owner: StreamOwner;
  /** 0 until the request is sent. */
  id = 0;
  /** Bytes that may still be sent on it. */
  window = 0;
  /** Bytes read since the last window update. */
  bytesSinceUpdate = 0;
  /** Request data that wait for the stream to start, or for flow control. */
  readonly unsent: Buffer[];
  /** Whether the whole body was given at the start, so that the request ends after `unsent`. */
  readonly hasWholeBody: boolean;
  /** Whether the request was sent completely, with the END_STREAM flag. */
  isRequestSent = false;
  /** Whether the answer ends with the header block that is arriving. */
  isLastHeaderBlock = false;

  constructor(block: Buffer, body: Buffer | undefined, exchange: Exchange, owner: StreamOwner) {
    this.block = block;
    this.exchange = exchange;
    this.#owner = owner;
    this.unsent = body === undefined ? [] : [body];
    this.hasWholeBody = body !== undefined;
  }

  /** Whether the server may know of the stream. */
  get begun(): boolean {
    return this.id > 0;
  }

  get lastProgressAt(): number {
    return this.#owner.lastProgressAt;
  }

  /** Sends more data, as soon as possible. */
  send(bytes: Buffer): void {
    this.unsent.push(bytes);
    this.#owner.pump(this);
  }

  /** Sets whether the stream keeps the process alive, as it does at first. */
  hold(held: boolean): void {
    this.#owner.holders.set(this, held);
  }

  /** Cancels the request; its exchange is not called any more. */
  cancel(): void {
    this.#owner.drop(this);
  }
}
