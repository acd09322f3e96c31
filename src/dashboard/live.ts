/**
 * Sends live updates as server-sent events, for the dashboard and the task feed.
 *
 * A closing HTTP server waits for its open responses, so streams must not stay open for long after
 * that. With Node's server, the adapter notices the closing and cuts the streams (`isCutOnClose`).
 * A `fetch` handler cannot see its server, so its streams end after a few seconds, and the client
 * reconnects for as long as the server accepts connections.
 */

import { onAbort } from "../base/async/aborted.ts";
import { within } from "../base/async/within.ts";
import { printableJson } from "../base/text/printable.ts";
import type { Clock } from "../base/time/clock.ts";

/** Whoever has lost access gets no data after 30 s. The rest is for reads that are under way. */
const LONG_STREAM_MS = 25_000;
/** Half of the 10 s that Docker waits for a container to stop. */
const SHORT_STREAM_MS = 5_000;
/** After this long without an event, a comment is sent, because proxies close silent streams. */
const SILENCE_MS_MAX = 15_000;

/** Compression and buffering would delay events. */
const STREAM_HEADERS = {
  "content-type": "text/event-stream; charset=utf-8",
  "cache-control": "no-cache, no-transform",
  "x-accel-buffering": "no",
};

/** A source of events, which ends when `signal` aborts. */
export type LiveSource<Value = string> = (signal: AbortSignal) => AsyncIterable<Value>;

/** JSON, alone or with the id after which a client can continue. */
export type SentEvent = string | { readonly id: string; readonly data: string };

function linesOf(event: SentEvent): string {
  if (typeof event !== "string") return `id: ${event.id}\n${linesOf(event.data)}`;
  // Escape characters that JSON allows in a string, but that some clients treat as line breaks.
  return `data: ${printableJson(event)}`;
}

/** How long a stream lasts before its client must reconnect, and is authorized again. */
export function streamLifetimeMs(isCutOnClose: boolean): number {
  return isCutOnClose ? LONG_STREAM_MS : SHORT_STREAM_MS;
}

/** Answers with streams of events, up to `max` at once, and beyond that with `refuse`. */
export class EventConnections {
  readonly #clock: Clock;
  readonly #refuse: () => Response;
  #free: number;

  constructor(max: number, clock: Clock, refuse: () => Response) {
    this.#free = max;
    this.#clock = clock;
    this.#refuse = refuse;
  }

  /**
   * Opens a source and streams it, holding one connection until it ends. Rejects if `open` does.
   */
  async serve(
    open: () => Promise<LiveSource<SentEvent>>,
    isCutOnClose: boolean,
  ): Promise<Response> {
    if (this.#free === 0) return this.#refuse();
    this.#free -= 1;
    const release = () => {
      this.#free += 1;
    };
    try {
      const body = eventStream(await open(), this.#clock, release);
      // A closing server would still answer the next request on a connection that was kept alive.
      const headers = isCutOnClose ? STREAM_HEADERS : { ...STREAM_HEADERS, connection: "close" };
      return new Response(body, { headers });
    } catch (error) {
      release();
      throw error;
    }
  }
}

/** Sends the results of `source` as events, until the reader disconnects or there are no more. */
function eventStream(
  source: LiveSource<SentEvent>,
  clock: Clock,
  onEnd: () => void,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder();
  const stop = new AbortController();
  const events = source(stop.signal)[Symbol.asyncIterator]();
  let next: Promise<IteratorResult<SentEvent>> | undefined;
  let isOver = false;
  const end = () => {
    if (!isOver) onEnd();
    isOver = true;
  };
  return new ReadableStream<Uint8Array>(
    {
      pull: async (controller) => {
        const send = (text: string) => controller.enqueue(encoder.encode(`${text}\n\n`));
        next ??= events.next();
        try {
          const result = await within(next, { ms: SILENCE_MS_MAX, clock, signals: [stop.signal] });
          if (stop.signal.aborted) return;
          // The wait has timed out. The next pull goes on waiting for the same event.
          if (result === undefined) return send(": nothing new");
          next = undefined;
          if (!result.done) return send(linesOf(result.value));
        } catch {
          // The client reconnects, and then gets the error.
        }
        end();
        controller.close();
      },
      cancel: () => {
        stop.abort();
        end();
      },
    },
    { highWaterMark: 0 },
  );
}

/** Ends a source of events `ms` after its first event, by aborting its signal. */
export function shortLived<Value>(
  source: LiveSource<Value>,
  clock: Clock,
  ms: number = SHORT_STREAM_MS,
): LiveSource<Value> {
  return async function* (signal) {
    const expired = new AbortController();
    let cancel: (() => void) | undefined;
    const removeListener = onAbort(signal, () => cancel?.());
    try {
      for await (const event of source(AbortSignal.any([signal, expired.signal]))) {
        cancel ??= clock.after(ms, () => expired.abort());
        yield event;
      }
    } finally {
      removeListener();
      cancel?.();
    }
  };
}
