/**
 * Streams of answers as server-sent events: `data` is the full new answer, sent whenever it has
 * changed. A client that reconnects gets the current answer immediately, so nothing is stored for
 * it.
 *
 * A server that closes waits for its responses, so no stream may outlast it for long. The Node
 * adapter watches its server and cuts the stream. A `fetch` handler cannot see its server, so its
 * streams are short, and the client reconnects for as long as the server accepts connections.
 */

import { within } from "../base/async/within.ts";
import { publish } from "../base/events/events.ts";
import { printableJson } from "../base/text/printable.ts";
import type { Clock } from "../base/time/clock.ts";
import { refusedWith } from "./refusal.ts";
import type { Viewed } from "./viewer.ts";

/** How often new answers are looked for; the viewer decides how often they are made. */
const TICK_MS = 300;
const LIFE_MS = 300_000;
/** The life of a stream whose server is not watched: half of the 10 s that Docker waits. */
const SHORT_LIFE_MS = 5_000;
/** Refused requests are repeated less often, because finding the reason may be expensive. */
const TICKS_REFUSED = 10;
/** Proxies close silent connections. */
const SILENCE_MS_MAX = 15_000;

/** Response headers of a stream. Compression would delay events. */
export function streamHeaders(isWatched: boolean): Record<string, string> {
  return {
    "content-type": "text/event-stream; charset=utf-8",
    "cache-control": "no-cache, no-transform",
    "x-accel-buffering": "no",
    // A closing server would still answer the next request on a connection that was kept alive.
    ...(!isWatched && { connection: "close" }),
  };
}

/** A source of events, which ends when `signal` aborts. */
type EventSource = (signal: AbortSignal) => AsyncIterable<string>;

/** Sends the results of `source` as events, until the reader disconnects or there are no more. */
export function eventStream(
  source: EventSource,
  clock: Clock,
  ended: () => void,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder();
  const stop = new AbortController();
  const events = source(stop.signal)[Symbol.asyncIterator]();
  let next: Promise<IteratorResult<string>> | undefined;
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
            // Some clients take characters for a line break that JSON allows in a text.
            const text = found ? `data: ${printableJson(found.value)}` : ": nothing new";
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

/** Ends a source of events {@link SHORT_LIFE_MS} after its first event, by aborting its signal. */
export function shortLived(source: EventSource, clock: Clock): EventSource {
  return async function* (signal) {
    const over = new AbortController();
    let cancel: (() => void) | undefined;
    try {
      for await (const event of source(AbortSignal.any([signal, over.signal]))) {
        cancel ??= clock.after(SHORT_LIFE_MS, () => over.abort());
        yield event;
      }
    } finally {
      cancel?.();
    }
  };
}

/**
 * The answer to each of `looks`, and again whenever it changes: `{ look, answer }` with the index
 * of the look, or `{ look, refused }`. Even a watched stream ends after some minutes, so that
 * rights are checked again when the client reconnects.
 */
export async function* liveAnswers(
  looks: readonly ((signal: AbortSignal) => Promise<Viewed>)[],
  clock: Clock,
  signal: AbortSignal,
  isWatched: boolean,
): AsyncGenerator<string, void> {
  const known: string[] = [];
  const sent: string[] = [];
  const rests = looks.map(() => 0);
  const endsAt = clock.monotonic() + (isWatched ? LIFE_MS : SHORT_LIFE_MS);
  while (!signal.aborted && clock.monotonic() < endsAt) {
    const asked = looks.map((look, n) => {
      const rest = rests[n] ?? 0;
      rests[n] = rest - 1;
      if (rest > 0) return undefined;
      return look(signal).then(({ text }): LiveEvent => ({ as: "answer", text }), refusalOf);
    });
    for (const [look, each] of asked.entries()) {
      if (!each) continue;
      const { as, text, fault } = await each;
      if (as === "refused") rests[look] = TICKS_REFUSED;
      // Usually the very same string, which others have received as well.
      if (known[look] === text) continue;
      known[look] = text;
      const content = text.replace(MOMENT, "");
      if (sent[look] === content) continue;
      sent[look] = content;
      if (fault) publish("etask:loop:failed", { loop: "dashboard", error: fault });
      yield `{"look":${look},"${as}":${text}}`;
    }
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
