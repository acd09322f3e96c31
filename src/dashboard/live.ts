/**
 * Streams of answers as server-sent events: `data` is the full new answer, sent whenever it has
 * changed. A client that reconnects gets the current answer immediately, so nothing is stored for
 * it.
 *
 * A server that closes waits for its responses, so no stream may outlast it for long. The Node
 * adapter watches its server and cuts the stream. A `fetch` handler cannot see its server, so its
 * streams are short, and the client reconnects for as long as the server accepts connections.
 */

import { onAbort } from "../base/async/aborted.ts";
import { within } from "../base/async/within.ts";
import { publish } from "../base/events/events.ts";
import { printableJson } from "../base/text/printable.ts";
import type { Clock } from "../base/time/clock.ts";
import { refusedWith } from "./refusal.ts";
import type { Viewed } from "./viewer.ts";

/** How often the `Viewer` is polled. It decides how often an answer is recomputed. */
const TICK_MS = 300;
const LIFE_MS = 300_000;
/** The life of a stream whose server is not watched: half of the 10 s that Docker waits. */
const SHORT_LIFE_MS = 5_000;
/** Refused requests are repeated less often, because finding the reason may be expensive. */
const TICKS_REFUSED = 10;
/** Proxies close silent connections. */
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
  // Some clients take characters for a line break that JSON allows in a text.
  return `data: ${printableJson(event)}`;
}

/** How long a stream lasts before its client must reconnect, and is authorized again. */
export function lifeMs(isWatched: boolean): number {
  return isWatched ? LIFE_MS : SHORT_LIFE_MS;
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

  /** Rejects if `open` does. */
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
  ms: number = SHORT_LIFE_MS,
): LiveSource<Value> {
  return async function* (signal) {
    const over = new AbortController();
    let cancel: (() => void) | undefined;
    const forget = onAbort(signal, () => cancel?.());
    try {
      for await (const event of source(AbortSignal.any([signal, over.signal]))) {
        cancel ??= clock.after(ms, () => over.abort());
        yield event;
      }
    } finally {
      forget();
      cancel?.();
    }
  };
}

/**
 * Polls `looks`, the views that a client follows, and yields each change: `{ look, answer }` with
 * the index of the look, or `{ look, refused }`. Even a watched stream ends after some minutes, so
 * that rights are checked again when the client reconnects. With an `ms` of 0, each is answered
 * once.
 */
export async function* liveAnswers(
  looks: readonly ((signal: AbortSignal) => Promise<Viewed>)[],
  clock: Clock,
  signal: AbortSignal,
  ms: number,
): AsyncGenerator<string, void> {
  const lastTexts: string[] = [];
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
      // Usually the very same string, which others have received as well.
      if (lastTexts[look] === text) continue;
      lastTexts[look] = text;
      const content = text.replace(MOMENT, "");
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

/** The end of each answer; the passing of time alone is no change. */
const MOMENT = /"revision":\d+,"now":"[^"]+"\}$/;

function refusalOf(error: unknown): LiveEvent {
  const { status, body } = refusedWith(error);
  const text = JSON.stringify({ status, ...body });
  return { as: "refused", text, ...(status === 500 && { fault: error }) };
}
