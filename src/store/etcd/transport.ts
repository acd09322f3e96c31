/**
 * The interface between the driver and gRPC: two kinds of call on one connection, which take bytes
 * and return what `decode` makes of the answer. Code above it handles only {@link RpcError}s and
 * does not know how gRPC is implemented.
 */
export interface Transport {
  /**
   * An opaque identity of the connection that the next call will use, so that callers can notice a
   * reconnection. Reading it may begin to open a connection.
   */
  readonly connection: object;

  /**
   * Sends one request and resolves to its answer.
   *
   * @throws RpcError when the call fails, nothing is heard for `timeoutMs`, or `decode` throws.
   */
  unary<Answer>(call: UnaryCall<Answer>): Promise<Answer>;

  /** Opens a stream in both directions. It connects in the background and never throws. */
  duplex<Message>(call: DuplexCall<Message>): Duplex;

  /** Accepts no more calls. The connection closes after the last one under way. */
  close(): void;
}

/** A request with a single answer. */
export interface UnaryCall<Answer> {
  /** Service and method, as in `KV/Range`. */
  readonly method: string;
  readonly request: Uint8Array;
  readonly headers: Headers;
  /**
   * Longest silence. The time starts again whenever data of a long request or answer move on the
   * same connection, because everything behind them has to wait.
   */
  readonly timeoutMs: number;
  /** Upper bound of the whole call. */
  readonly mostMs: number;
  /**
   * Normally a call is sent again on a new connection if the server asks us to reconnect before it
   * has processed the call. With this flag, the call fails instead.
   */
  readonly staysOnConnection?: boolean;
  readonly decode: (bytes: Uint8Array) => Answer;
}

/** A stream to open. */
export interface DuplexCall<Message> {
  readonly method: string;
  readonly headers: Headers;
  /** If it throws, the stream ends. */
  readonly decode: (bytes: Uint8Array) => Message;
  onMessage(message: Message): void;
  /** Called exactly once, also after {@link Duplex.cancel}; nothing follows. */
  onEnd(reason: RpcError): void;
}

/** An open stream. */
export interface Duplex {
  /** Queues a message; it is dropped if the stream has ended. */
  send(message: Uint8Array): void;
  /** Sets whether the open stream keeps the process alive, as it does at first. */
  hold(held: boolean): void;
  cancel(): void;
}

/** Call metadata, by lower-case name. */
export type Headers = Readonly<Record<string, string>>;

/** A failed call, with gRPC's status code and text. */
export class RpcError extends Error {
  readonly code: number;
  readonly text: string;
  /** Whether the server may have received the call. */
  readonly sent: boolean;
  /** Whether the server had asked us to reconnect, which is no failure of the server. */
  readonly moves: boolean;

  constructor(code: number, text: string, sent = true, moves = false) {
    super(`gRPC status ${code}: ${text}`);
    this.code = code;
    this.text = text;
    this.sent = sent;
    this.moves = moves;
  }
}
