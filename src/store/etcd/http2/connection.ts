/**
 * The HTTP/2 client under the etcd driver's gRPC calls. `request` creates a `Stream` and queues it.
 * Once the server allows another stream, its headers and data are written. Incoming frames are
 * dispatched by type, and the response goes to the callbacks of the stream's `exchange`.
 *
 * A failed request reports `sent`, whether the server may have processed it, and `moves`, whether
 * the server only asked us to reconnect.
 */
import type { Socket } from "node:net";
import { inMicrotask } from "../../../base/async/microtasks.ts";
import { outside } from "../../../base/events/outside.ts";
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import {
  encodeUint32s,
  FLAG,
  FRAME,
  FRAME_BYTES_MAX,
  type Frame,
  FrameReader,
  frameHead,
  withoutPadding,
} from "./frames.ts";
import { Holders } from "./holders.ts";
import { decodeFields } from "./hpack.ts";
import { type MonitoredConnection, PingMonitor } from "./ping-monitor.ts";
import { type Exchange, Stream, type StreamOwner } from "./stream.ts";

/** Flow-control window: how many unread bytes a server may send, per stream and in total. */
const WINDOW_BYTES = 4_194_304;
/** The initial flow-control window of both sides. */
const FIRST_WINDOW_BYTES = 65_535;

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTING = { tableSize: 1, push: 2, streamsMax: 3, window: 4 };
const SETTING_BYTES = 6;

/**
 * An empty SETTINGS frame is sent after this many bytes. The server acknowledges it once it has
 * read the preceding data, which distinguishes a slow upload from a dead server. Pings would work
 * too, but etcd limits their rate.
 */
const MARKER_BYTES = 131_072;
const NO_SETTINGS = Buffer.alloc(0);

/** Maximum number of CONTINUATION frames after the first frame of a header block. */
const BLOCK_FRAMES_MAX = 15;

/** The highest stream id. It also masks the reserved top bit of 31-bit fields. */
const STREAM_MAX = 0x7fffffff;
/** Error codes of RST_STREAM frames. */
const REFUSED_STREAM = 7;
const CANCEL = 8;

/** How long a ping acknowledgement may be delayed to share a packet with other frames. */
const PING_ACK_DELAY_MS = 50;

/** The server only echoes the payload, so its content does not matter. */
const PING_PAYLOAD = Buffer.alloc(8);

/**
 * # A client connection for HTTP/2 (RFC 9113)
 *
 * Node's own `http2` needs twice the processor time for a small call, which is most of what a task
 * costs a lightly loaded client (`bench/README.md`). This class implements the part of the protocol
 * that a gRPC client needs.
 *
 * States: *opening* until the server has sent its settings; requests wait, and if opening fails
 * none was sent. *open*. *leaving*: one side is closing the connection; requests under way go on,
 * new ones need another connection. *over*: all requests under way have failed.
 *
 * Requests queue at the server's stream limit, and data queues while a flow-control window is full.
 * Frames from the same tick are written together.
 */
export class Http2Connection implements StreamOwner, MonitoredConnection {
  readonly #clock: Clock;
  readonly #socket: Socket;
  readonly #reader = new FrameReader();
  /** The requests that have been started, by stream id. */
  readonly #streams = new Map<number, Stream>();
  readonly #unstarted = new Set<Stream>();
  #state: "opening" | "open" | "leaving" | "over" = "opening";
  #lastError: Error | undefined;
  #nextId = 1;
  #streamsMax = Number.POSITIVE_INFINITY;
  /** Bytes that may still be sent in total, and the initial window of a new stream. */
  #window = FIRST_WINDOW_BYTES;
  #streamWindow = FIRST_WINDOW_BYTES;
  /** Bytes read since the last window update. */
  #bytesSinceUpdate = 0;
  /** Frames that the next microtask writes to the socket. */
  #out: Buffer[] = [];
  /** Frames deferred until the next write, for at most {@link PING_ACK_DELAY_MS}. */
  #deferredFrames: Buffer[] = [];
  #cancelDeferredFlush: CancelTimer | undefined;
  /** The parts of an incomplete header block. */
  #block: Buffer[] = [];
  readonly #pingMonitor: PingMonitor;
  /** Whether the server has handled requests on this connection, and then sent GOAWAY. */
  #askedToReconnect = false;
  /** Bytes sent since the last empty SETTINGS frame; see {@link MARKER_BYTES}. */
  #bytesSinceMarker = 0;
  /**
   * When a large transfer last made progress: the server acknowledged more of our data, or sent
   * more of an incomplete response. Timeouts of calls count from this time.
   */
  lastProgressAt: number = Number.NEGATIVE_INFINITY;
  /** The streams that keep the process alive. */
  readonly holders: Holders;

  /** `connect` opens the socket and passes received bytes to its argument. */
  constructor(clock: Clock, connect: (onBytes: (bytes: Buffer) => void) => Socket) {
    this.#clock = clock;
    this.#pingMonitor = new PingMonitor(clock, this);
    // A socket keeps the async context in which it connects, and passes it to its listeners.
    this.#socket = outside(() => connect((bytes) => this.#onData(bytes)));
    this.holders = new Holders(this.#socket);
    this.#socket.on("error", (error) => {
      this.#lastError = error;
    });
    // Fires after a failed TLS handshake has reported its reason.
    this.#socket.on("close", () => {
      this.#end(textOf(this.#lastError) ?? "the server ended the connection");
    });
    const settings = [
      [SETTING.tableSize, 0],
      [SETTING.push, 0],
      [SETTING.window, WINDOW_BYTES],
    ].flatMap(([name = 0, value = 0]) => [Buffer.of(0, name), encodeUint32s(value)]);
    this.#socket.write(PREFACE);
    this.#write(FRAME.settings, 0, 0, Buffer.concat(settings));
    this.#write(FRAME.window, 0, 0, encodeUint32s(WINDOW_BYTES - FIRST_WINDOW_BYTES));
  }

  /** Whether it accepts requests. */
  get usable(): boolean {
    return this.#state === "opening" || this.#state === "open";
  }

  get awaitsResponse(): boolean {
    return this.#streams.size > 0;
  }

  ping(): void {
    this.#write(FRAME.ping, 0, 0, PING_PAYLOAD);
  }

  onPingTimeout(): void {
    this.#end("the server did not answer a ping");
  }

  /**
   * Starts a request, whose encoded headers are `block`. Without a `body`, the stream stays open
   * for data that are sent later.
   */
  request(block: Buffer, body: Buffer | undefined, exchange: Exchange): Stream {
    const stream = new Stream(block, body, exchange, this);
    this.#unstarted.add(stream);
    this.holders.set(stream, true);
    this.#startRequests();
    return stream;
  }

  /** Accepts no more requests, and closes after the last one under way. */
  leave(): void {
    if (this.usable) this.#leave("the connection was abandoned", this.#unstarted);
  }

  /** Sends the stream's unsent data, as far as the flow-control windows allow. */
  pump(stream: Stream): void {
    while (stream.id > 0) {
      const [next] = stream.unsent;
      if (next === undefined) return;
      const length = Math.min(next.length, FRAME_BYTES_MAX, this.#window, stream.window);
      if (length <= 0 && next.length > 0) return;
      if (length === next.length) stream.unsent.shift();
      else stream.unsent[0] = next.subarray(length);
      this.#window -= length;
      stream.window -= length;
      stream.isRequestSent = stream.hasWholeBody && stream.unsent.length === 0;
      const flags = stream.isRequestSent ? FLAG.endStream : 0;
      this.#write(FRAME.data, flags, stream.id, next.subarray(0, length));
      this.#sendMarkerIfDue(length);
    }
  }

  #sendMarkerIfDue(bytes: number): void {
    this.#bytesSinceMarker += bytes;
    if (this.#bytesSinceMarker < MARKER_BYTES) return;
    this.#bytesSinceMarker = 0;
    this.#write(FRAME.settings, 0, 0, NO_SETTINGS);
  }

  /** Abandons a request, and tells the server if the request has been started. */
  drop(stream: Stream): void {
    if (this.#streams.get(stream.id) === stream) {
      this.#write(FRAME.reset, 0, stream.id, encodeUint32s(CANCEL));
    }
    this.#removeStream(stream);
  }

  /** Removes a stream, which may let a waiting request start or the connection close. */
  #removeStream(stream: Stream): void {
    this.#streams.delete(stream.id);
    this.#unstarted.delete(stream);
    this.#startRequests();
    this.#endIfDrained();
    this.holders.set(stream, false);
  }

  /** Starts waiting requests, as far as the server's limit of concurrent streams allows. */
  #startRequests(): void {
    if (this.#state === "opening") return;
    for (const stream of this.#unstarted) {
      if (this.#state !== "open" || this.#streams.size >= this.#streamsMax) return;
      this.#unstarted.delete(stream);
      stream.id = this.#nextId;
      stream.window = this.#streamWindow;
      this.#nextId += 2;
      this.#streams.set(stream.id, stream);
      this.#write(FRAME.headers, FLAG.endHeaders, stream.id, stream.block);
      this.pump(stream);
      if (this.#nextId > STREAM_MAX) this.leave();
    }
    this.#pingMonitor.begin();
  }

  #write(type: number, flags: number, stream: number, payload: Buffer): void {
    if (this.#state === "over") return;
    if (this.#out.length === 0) inMicrotask(() => this.#flush());
    this.#out.push(frameHead(payload.length, { type, flags, stream }), payload);
  }

  #flush(): void {
    if (this.#out.length + this.#deferredFrames.length === 0 || this.#socket.destroyed) return;
    const out = Buffer.concat([...this.#deferredFrames, ...this.#out]);
    this.#out = [];
    this.#deferredFrames = [];
    this.#socket.write(out);
  }

  #onData(bytes: Buffer): void {
    try {
      this.#reader.read(bytes, (frame) => this.#onFrame(frame));
    } catch (error) {
      this.#end(textOf(error) ?? "");
    }
    this.#pingMonitor.noteActivity();
  }

  #onFrame(frame: Frame): void {
    if (this.#state === "over") return;
    const stream = this.#streams.get(frame.stream);
    switch (frame.type) {
      case FRAME.data:
        this.#onDataFrame(frame, stream);
        return;
      case FRAME.headers:
      case FRAME.continuation:
        this.#onHeaderFrame(frame, stream);
        return;
      case FRAME.reset:
        this.#onReset(frame.payload.readUInt32BE(0), stream);
        return;
      case FRAME.settings:
        if ((frame.flags & FLAG.ack) === 0) this.#onSettings(frame.payload);
        else this.lastProgressAt = this.#clock.monotonic();
        return;
      case FRAME.push:
        throw new RangeError("The server sent a PUSH_PROMISE frame, but push is disabled.");
      case FRAME.ping:
        if ((frame.flags & FLAG.ack) === 0) this.#onPing(Buffer.from(frame.payload));
        return;
      case FRAME.goAway:
        this.#onGoAway(frame.payload);
        return;
      case FRAME.window:
        this.#onWindowUpdate(frame.payload.readUInt32BE(0) & STREAM_MAX, frame.stream, stream);
    }
  }

  #onDataFrame(frame: Frame, stream: Stream | undefined): void {
    const { length } = frame.payload;
    this.#bytesSinceUpdate += length;
    if (this.#bytesSinceUpdate >= WINDOW_BYTES / 2) {
      this.#write(FRAME.window, 0, 0, encodeUint32s(this.#bytesSinceUpdate));
      this.#bytesSinceUpdate = 0;
    }
    stream?.exchange.onData(withoutPadding(frame));
    // Data of abandoned requests count, too, because other answers queue behind them.
    const isTransferUnderWay = stream === undefined || stream.exchange.partial;
    if (isTransferUnderWay) this.lastProgressAt = this.#clock.monotonic();
    if (stream === undefined) return;
    if (frame.flags & FLAG.endStream) {
      this.#finish(stream);
      return;
    }
    stream.bytesSinceUpdate += length;
    if (stream.bytesSinceUpdate < WINDOW_BYTES / 2) return;
    this.#write(FRAME.window, 0, stream.id, encodeUint32s(stream.bytesSinceUpdate));
    stream.bytesSinceUpdate = 0;
  }

  /** Collects a header block, which may span several frames, and delivers it at its end. */
  #onHeaderFrame(frame: Frame, stream: Stream | undefined): void {
    if (frame.type === FRAME.headers) {
      this.#block = [];
      if (stream !== undefined) stream.isLastHeaderBlock = (frame.flags & FLAG.endStream) !== 0;
    }
    const piece = frame.type === FRAME.headers ? withoutPadding(frame) : frame.payload;
    if ((frame.flags & FLAG.endHeaders) === 0) {
      if (this.#block.length === BLOCK_FRAMES_MAX) throw new RangeError("Too many header fields.");
      this.#block.push(Buffer.from(piece));
      return;
    }
    if (stream === undefined) return;
    const block = this.#block.length === 0 ? piece : Buffer.concat([...this.#block, piece]);
    stream.exchange.onFields(decodeFields(block));
    if (stream.isLastHeaderBlock) this.#finish(stream);
  }

  #onReset(code: number, stream: Stream | undefined): void {
    if (stream === undefined) return;
    this.#removeStream(stream);
    const text = `the server ended the stream with code ${code}`;
    stream.exchange.onFailed({ text, sent: code !== REFUSED_STREAM });
  }

  #onSettings(payload: Buffer): void {
    for (let at = 0; at + SETTING_BYTES <= payload.length; at += SETTING_BYTES) {
      const value = payload.readUInt32BE(at + 2);
      const name = payload.readUInt16BE(at);
      if (name === SETTING.streamsMax) this.#streamsMax = value;
      if (name !== SETTING.window) continue;
      for (const stream of this.#streams.values()) stream.window += value - this.#streamWindow;
      this.#streamWindow = value;
    }
    this.#write(FRAME.settings, FLAG.ack, 0, NO_SETTINGS);
    if (this.#state === "opening") this.#state = "open";
    for (const stream of this.#streams.values()) this.pump(stream);
    this.#startRequests();
  }

  /**
   * Servers written in Go ping with each request to measure the bandwidth. Separate answers would
   * double the packets for small requests, so they go with the next frames.
   */
  #onPing(payload: Buffer): void {
    const head = frameHead(payload.length, { type: FRAME.ping, flags: FLAG.ack, stream: 0 });
    this.#deferredFrames.push(head, payload);
    this.#cancelDeferredFlush ??= this.#clock.after(PING_ACK_DELAY_MS, () => {
      this.#cancelDeferredFlush = undefined;
      this.#flush();
    });
  }

  /**
   * The server is closing the connection. The frame names the last stream that it processes, so
   * later streams fail as not sent.
   */
  #onGoAway(payload: Buffer): void {
    const last = payload.readUInt32BE(0) & STREAM_MAX;
    const debugText = payload.toString("latin1", 8);
    const text = `the server accepts no more requests${debugText === "" ? "" : ` (${debugText})`}`;
    const unseen = [...this.#streams.values()].filter(({ id }) => id > last);
    const hasErrorCode = payload.readUInt32BE(4) !== 0;
    // Reconnect at once only if the server accepted a request; it may be refusing all connections.
    this.#askedToReconnect = !hasErrorCode && last > 0 && this.#nextId > 1;
    this.#leave(text, [...unseen, ...this.#unstarted]);
  }

  /** Lets requests under way finish, but fails those in `unsent`. */
  #leave(text: string, unsent: Iterable<Stream>): void {
    this.#state = "leaving";
    for (const stream of [...unsent]) {
      this.#removeStream(stream);
      stream.exchange.onFailed({ text, sent: false, moves: this.#askedToReconnect });
    }
    this.#endIfDrained();
  }

  /** Handles a WINDOW_UPDATE for one stream, or for the whole connection if `id` is 0. */
  #onWindowUpdate(more: number, id: number, stream: Stream | undefined): void {
    if (stream !== undefined) {
      stream.window += more;
      this.pump(stream);
    } else if (id === 0) {
      this.#window += more;
      for (const each of this.#streams.values()) this.pump(each);
    }
  }

  #finish(stream: Stream): void {
    // Reset the stream if the server responded before the whole request was sent.
    if (stream.isRequestSent) this.#removeStream(stream);
    else this.drop(stream);
    stream.exchange.onEnd();
  }

  #endIfDrained(): void {
    const isDrained = this.#streams.size === 0 && this.#unstarted.size === 0;
    if (this.#state === "leaving" && isDrained) this.#end("the connection is no longer used");
  }

  /** Closes the socket, and fails all requests with `text` as the reason. */
  #end(text: string): void {
    if (this.#state === "over") return;
    this.#state = "over";
    this.#pingMonitor.end();
    this.#cancelDeferredFlush?.();
    // Do not flush first: a dead server would never read the remaining frames.
    this.#socket.destroy();
    const sent = [...this.#streams.values()];
    const unsent = [...this.#unstarted];
    this.#streams.clear();
    this.#unstarted.clear();
    const moves = this.#askedToReconnect;
    for (const { exchange } of sent) exchange.onFailed({ text, sent: true, moves });
    for (const { exchange } of unsent) exchange.onFailed({ text, sent: false, moves });
  }
}

/** The reason of a failure; a host with several addresses has one error for each. */
function textOf(error: unknown): string | undefined {
  if (error instanceof AggregateError) return error.errors.map(textOf).join("; ");
  return error instanceof Error ? error.message : undefined;
}
