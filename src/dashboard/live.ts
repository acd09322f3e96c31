/**
 * Sends live updates as server-sent events, for the dashboard and the task feed. For a dashboard
 * view, each event holds the complete new response. A client that reconnects simply gets the
 * current one, so no state is kept for it.
 *
 * A closing HTTP server waits for its open responses, so streams must not stay open for long after
 * that. With Node's server, the adapter notices the closing and cuts the streams (`isWatched` is
 * true). A `fetch` handler cannot see its server, so its streams end after a few seconds, and the
 * client reconnects for as long as the server accepts connections.
 */

import { onAbort } from "../base/async/aborted.ts";
import { within } from "../base/async/within.ts";
import { publish } from "../base/events/events.ts";
import { printableJson } from "../base/text/printable.ts";
import type { Clock } from "../base/time/clock.ts";
import { refusedWith } from "./refusal.ts";
import type { Viewed } from "./viewer.ts";

/** How often the cache of views is polled. The cache decides how often a view is recomputed. */
const TICK_MS = 300;
const WATCHED_STREAM_MS = 300_000;
/** Half of the 10 s that Docker waits for a container to stop. */
const UNWATCHED_STREAM_MS = 5_000;
/** Refused requests are repeated less often, because finding the reason may be expensive. */
const TICKS_REFUSED = 10;
/**
 * After this long without an event, a comment is sent, because proxies close silent connections.
 */
const SILENCE_MS_MAX = 15_000;

/** Response headers of a stream. Compression would delay events. */
function streamHeaders(isWatched: boolean): Record<string, string> {
  return {
    "content-type": "text/event-stream; charset=utf-8",
    "cache-control": "no-cache, no-transform",
    "x-accel-buffering": "no",
    // A closing server would still answer the next request on a connection that was kept alive.
    ...(!isWatched && { connection: "close" }),
  };
}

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
export function lifeMs(isWatched: boolean): number {
  return isWatched ? WATCHED_STREAM_MS : UNWATCHED_STREAM_MS;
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
   * Opens a source and streams it, holding one connection slot until it ends. Rejects if `open`
   * does.
   */
  async serve(open: () => Promise<LiveSource<SentEvent>>, isWatched: boolean): Promise<Response> {
    if (this.#free === 0) return this.#refuse();
    this.#free -= 1;
    const ended = () => {
      this.#free += 1;
    };
    try {
      const body = eventStream(await open(), this.#clock, ended);
      return new Response(body, { headers: streamHeaders(isWatched) });
    } catch (error) {
      ended();
      throw error;
    }
  }
}

/** Sends the results of `source` as events, until the reader disconnects or there are no more. */
function eventStream(
  source: LiveSource<SentEvent>,
  clock: Clock,
  ended: () => void,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder();
  const stop = new AbortController();
  const events = source(stop.signal)[Symbol.asyncIterator]();
  let next: Promise<IteratorResult<SentEvent>> | undefined;
  let isOver = false;
  const end = () => {
    if (!isOver) ended();
    isOver = true;
  };
  return new ReadableStream<Uint8Array>(
    {
      pull: async (controller) => {
        next ??= events.next();
        try {
          const found = await within(next, { ms: SILENCE_MS_MAX, clock, signals: [stop.signal] });
          if (stop.signal.aborted) return;
          if (found) next = undefined;
          if (!found?.done) {
            const text = found ? linesOf(found.value) : ": nothing new";
            controller.enqueue(encoder.encode(`${text}\n\n`));
            return;
          }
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
  ms: number = UNWATCHED_STREAM_MS,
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

/**
 * Polls the views that a client follows (`looks`, one reading function each), and yields each
 * change as `{ look, answer }` or `{ look, refused }`, where `look` is the view's index. It ends
 * after `ms`, so that the client reconnects and its rights are checked again. With an `ms` of 0,
 * each view is read once.
 */
export async function* liveAnswers(
  looks: readonly ((signal: AbortSignal) => Promise<Viewed>)[],
  clock: Clock,
  signal: AbortSignal,
  ms: number,
): AsyncGenerator<string, void> {
  const lastRawTexts: string[] = [];
  const sent: string[] = [];
  const ticksToSkip = looks.map(() => 0);
  const endsAt = clock.monotonic() + ms;
  while (!signal.aborted) {
    const asked = looks.map((look, n) => {
      const rest = ticksToSkip[n] ?? 0;
      ticksToSkip[n] = rest - 1;
      if (rest > 0) return undefined;
      return look(signal).then(({ text }): LiveEvent => ({ as: "answer", text }), refusalOf);
    });
    for (const [look, each] of asked.entries()) {
      if (!each) continue;
      const { as, text, fault } = await each;
      if (as === "refused") ticksToSkip[look] = TICKS_REFUSED;
      // A cheap check first: an unchanged view usually returns the same cached string.
      if (lastRawTexts[look] === text) continue;
      lastRawTexts[look] = text;
      const content = text.replace(REVISION_AND_TIME, "");
      if (sent[look] === content) continue;
      sent[look] = content;
      if (fault) publish("etask:loop:failed", { loop: "dashboard", error: fault });
      yield `{"look":${look},"${as}":${text}}`;
    }
    if (clock.monotonic() >= endsAt) return;
    await clock.sleep(TICK_MS, signal).catch(() => {});
  }
}

interface LiveEvent {
  readonly as: "answer" | "refused";
  readonly text: string;
  /** An error for the server's log. */
  readonly fault?: unknown;
}

/** Matches the last fields of a response, which change even if its content has not. */
const REVISION_AND_TIME = /"revision":\d+,"now":"[^"]+"\}$/;

function refusalOf(error: unknown): LiveEvent {
  const { status, body } = refusedWith(error);
  const text = JSON.stringify({ status, ...body });
  return { as: "refused", text, ...(status === 500 && { fault: error }) };
}
