/**
 * One gRPC `Watch` stream to one etcd server. `WatchHub` adds and removes watches
 * (`Subscription`s). This class creates and cancels them at the server, and routes each message to
 * the listener by its watch id. A stream that has failed is never reopened: the hub makes a new
 * one.
 */
import type { Clock } from "../../base/time/clock.ts";
import { limitSilence } from "../../base/time/silence.ts";
import type { WatchEvent } from "../store.ts";
import type { Subscription } from "../watch-subscription.ts";
import type { Endpoint } from "./endpoints.ts";
import { eventOf, rangeBounds } from "./kv.ts";
import {
  decodeWatchResponse,
  encodeWatchRequest,
  type WatchRequest,
} from "./proto/generated/etcd.ts";
import { isTimeout, silenceError } from "./status.ts";
import type { Duplex, Headers, RpcError, Transport } from "./transport.ts";

/** Silence after which the server is probed. */
const PROBE_MS = 10_000;
/** Marks a watch that is created and cancelled only to see whether the server answers. */
const PROBE = Symbol("probe");
/** After this many unanswered probes the stream is closed. */
const PROBES_MAX = 2;
/** Most create requests in flight, once the server is known to use our watch ids. */
const CREATING_MAX = 64;
/**
 * Our first watch id. A proxy ignores our ids and counts from 0, so with this head start its id for
 * a watch never equals ours by chance.
 */
const FIRST_ID = 1_000;

/** A create request that the server has not answered yet. */
interface Creating {
  readonly watch: Subscription | typeof PROBE;
  readonly watchId: number;
}

/** A message for one watch. */
export interface WatchMessage {
  readonly revision: number;
  readonly events: readonly WatchEvent[];
  /** Whether the server has split a large response, and more of it follows. */
  readonly fragment: boolean;
}

/** Why the server ended or refused a watch. */
export interface WatchEnd {
  /** Above 0: everything below this revision is compacted. */
  readonly compactRevision: number;
  readonly reason: string;
}

/** Receives the events of a stream. */
export interface WatchStreamListener {
  onCreated(watch: Subscription, message: WatchMessage): void;
  onReceived(watch: Subscription, message: WatchMessage): void;
  onEnded(watch: Subscription, end: WatchEnd): void;
  /** The stream and all its watches have ended. Not called after {@link WatchStream.close}. */
  onClosed(reason: RpcError): void;
}

/**
 * # One watch stream, many watches
 *
 * Each watch goes through *queued*, *creating*, *live*. One that is removed while it is being
 * created is cancelled when the server confirms it, and later messages for a cancelled id are
 * dropped.
 *
 * A refusal does not say which watch it concerns, but etcd answers in order. `etcd grpc-proxy` may
 * not, and ignores the ids that we choose. So watches are created one at a time until an answer has
 * our id.
 *
 * **Watchdog.** gRPC's keep-alive detects a broken connection within 13 s. Silence reveals a server
 * whose connection lives but whose watches do not: after 10 s a probe, a watch that nobody needs,
 * is created and cancelled; after 30 s the stream is closed. Progress requests would not do: from
 * 3.5.22 on a server ignores them as long as nothing was written since the watches began. The first
 * frame must come within `firstFrameMs`.
 */
export class WatchStream {
  readonly endpoint: Endpoint;
  readonly headers: Headers;
  readonly #clock: Clock;
  readonly #namespace: string;
  readonly #listener: WatchStreamListener;
  readonly #transport: Transport;
  readonly #duplex: Duplex;
  /** Watches whose create request has not been sent yet. */
  readonly #queued = new Set<Subscription>();
  /** Watches that the server has confirmed, by its id for them. */
  readonly #live = new Map<number, Subscription>();
  /** The unanswered create requests, oldest first. */
  readonly #creating: Creating[] = [];
  #creatingMax = 1;
  #nextId = FIRST_ID;
  #open = true;
  #lastMessageAt: number;
  #unansweredProbes = 0;
  /** The watchdog's one timer awaits the first frame, a silence, or the answer to a probe. */
  #cancelWatchdog: () => void;
  /** When that timer is due, if it awaits a silence. */
  #silenceCheckAt: number | undefined;

  constructor(endpoint: Endpoint, headers: Headers, options: WatchStreamOptions) {
    this.endpoint = endpoint;
    this.headers = headers;
    this.#clock = options.clock;
    this.#namespace = options.namespace;
    this.#listener = options.listener;
    this.#lastMessageAt = this.#clock.monotonic();
    this.#cancelWatchdog = limitSilence(this.#clock, { ms: options.firstFrameMs }, () => {
      this.#end(silenceError(`no frame within ${options.firstFrameMs} ms`));
    });
    this.#transport = endpoint.transport("watch");
    this.#duplex = this.#transport.duplex({
      method: "Watch/Watch",
      headers,
      decode: (bytes) => decodeWatch(bytes, options.namespace),
      onMessage: (message) => this.#onMessage(message),
      onEnd: (reason) => this.#end(reason),
    });
  }

  /** Starts a watch after the last revision that it has received (`feed.position`). */
  add(watch: Subscription): void {
    this.#queued.add(watch);
    this.#createNext();
  }

  /** Ends a watch; its later messages are dropped. */
  remove(watch: Subscription): void {
    this.#queued.delete(watch);
    for (const [watchId, live] of this.#live) if (live === watch) this.#cancel(watchId);
    // If it is still being created, the server's answer will find it gone and cancel it.
  }

  /** Sets whether the stream keeps the process alive. */
  keepProcessAlive(held: boolean): void {
    this.#duplex.hold(held);
  }

  close(): void {
    this.#open = false;
    this.#cancelWatchdog();
    this.#duplex.cancel();
  }

  #end(reason: RpcError): void {
    if (!this.#open) return;
    this.close();
    if (isTimeout(reason)) this.endpoint.renew("watch", this.#transport);
    this.#listener.onClosed(reason);
  }

  #createNext(): void {
    for (const watch of this.#queued) {
      if (!this.#open || this.#creating.length >= this.#creatingMax) return;
      this.#queued.delete(watch);
      this.#create(watch, {
        ...rangeBounds(watch.range),
        // A watch with `onSkip` may start from now on, which 0 requests. That is faster, because
        // etcd serves watches from the past only every 100 ms.
        startRevision: watch.onSkip ? 0 : watch.feed.position + 1,
        progressNotify: true,
        fragment: true,
      });
    }
  }

  #create(watch: Creating["watch"], request: WatchRequest["createRequest"]): void {
    const watchId = this.#nextId++;
    this.#creating.push({ watch, watchId });
    this.#send({ createRequest: { ...request, watchId } });
  }

  #cancel(watchId: number): void {
    this.#live.delete(watchId);
    this.#send({ cancelRequest: { watchId } });
  }

  #send(request: WatchRequest): void {
    if (this.#open) this.#duplex.send(encodeWatchRequest(request, this.#namespace));
  }

  #onMessage(message: DecodedWatch): void {
    if (!this.#open) return;
    this.#lastMessageAt = this.#clock.monotonic();
    this.#unansweredProbes = 0;
    const checkAt = this.#silenceCheckAt;
    const isSilenceCheckAhead = checkAt !== undefined && this.#lastMessageAt < checkAt;
    if (!isSilenceCheckAhead) this.#probeWhenSilent();
    if (message.created) this.#onCreated(message);
    else if (message.watchId >= 0) this.#onLiveMessage(message);
  }

  #onCreated(message: DecodedWatch): void {
    const { watch, watchId } = this.#creating.shift() ?? {};
    // The server has used our id, so it is not a proxy and answers in order.
    if (message.watchId === watchId) this.#creatingMax = CREATING_MAX;
    const refused = message.canceled || message.watchId < 0;
    const isWanted = watch !== undefined && watch !== PROBE && !watch.hasEnded && !watch.paused;
    if (isWanted) {
      if (refused) {
        this.#listener.onEnded(watch, message);
      } else {
        this.#live.set(message.watchId, watch);
        this.#listener.onCreated(watch, message);
      }
    } else if (!refused) {
      this.#cancel(message.watchId);
    }
    this.#createNext();
  }

  #onLiveMessage(message: DecodedWatch): void {
    const watch = this.#live.get(message.watchId);
    if (watch === undefined) return;
    if (message.canceled) {
      this.#live.delete(message.watchId);
      this.#listener.onEnded(watch, message);
    } else {
      this.#listener.onReceived(watch, message);
    }
  }

  /**
   * Sets a timer that probes the server after `PROBE_MS` of silence. Resetting the timer for each
   * message would cost more than handling the message. So when the timer fires, it checks whether a
   * message has arrived meanwhile, and if so starts again.
   */
  #probeWhenSilent(): void {
    this.#cancelWatchdog();
    const silentSince = this.#lastMessageAt;
    this.#silenceCheckAt = silentSince + PROBE_MS;
    this.#cancelWatchdog = this.#clock.after(this.#silenceCheckAt - this.#clock.monotonic(), () => {
      this.#silenceCheckAt = undefined;
      if (this.#lastMessageAt > silentSince) this.#probeWhenSilent();
      else this.#probe();
    });
  }

  /** Sends a probe on the range of a live watch, or ends the stream if too many went unanswered. */
  #probe(): void {
    if (this.#unansweredProbes === PROBES_MAX) {
      const silentMs = this.#clock.monotonic() - this.#lastMessageAt;
      this.#end(silenceError(`no frame for ${Math.round(silentMs)} ms`));
      return;
    }
    this.#unansweredProbes += 1;
    const [live] = this.#live.values();
    if (this.#creating.length === 0) {
      // Without a live watch no range is known to be readable for this user, and nothing can be
      // missed.
      if (live === undefined) this.#unansweredProbes = 0;
      else this.#create(PROBE, rangeBounds(live.range));
    }
    this.#cancelWatchdog = limitSilence(this.#clock, { ms: PROBE_MS }, () => this.#probe());
  }
}

/** The options of a stream. */
export interface WatchStreamOptions {
  readonly clock: Clock;
  /** Prefix of every key. */
  readonly namespace: string;
  readonly listener: WatchStreamListener;
  /** Milliseconds within which the server must send its first frame. */
  readonly firstFrameMs: number;
}

interface DecodedWatch extends WatchMessage, WatchEnd {
  readonly watchId: number;
  readonly created: boolean;
  readonly canceled: boolean;
}

function decodeWatch(bytes: Uint8Array, namespace: string): DecodedWatch {
  const { header, cancelReason, events, ...rest } = decodeWatchResponse(bytes, namespace);
  const revision = header?.revision ?? 0;
  return { ...rest, revision, reason: cancelReason, events: events.map(eventOf) };
}
