/**
 * Produces the events of `api/follow`, by polling the cache for each view that a browser tab shows.
 * An event is `{ look, answer }` or `{ look, refused }`, where `look` is the view's index in the
 * request. It holds the complete response, so no state is kept for a client that reconnects. On
 * request, `{ look, ageMs }` follows each read, also one that has found no change.
 */
import { Wakeup } from "../base/async/wakeup.ts";
import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import { refusedWith } from "./refusal.ts";
import type { ViewAnswer } from "./view-cache.ts";

/** How often the cache is polled. The cache decides how often a view is recomputed. */
const TICK_MS = 250;
/** Matches the last fields of a response, which change even if its content has not. */
const REVISION_AND_TIME = /"revision":\d+,"now":"[^"]+"\}$/;

type ReadView = (name: string, query: URLSearchParams, signal: AbortSignal) => Promise<ViewAnswer>;
/** `fault` is an error for the server's log. */
type Update = { field: "answer" | "refused"; text: string; readAt: number; fault?: unknown };

interface FollowOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** How long the stream lasts. With 0, each view is read once. */
  readonly ms: number;
  readonly sendsAges?: boolean;
}

/**
 * Yields each change of the views at `addresses`, such as `log?id=7`. No view waits for another.
 * The stream ends after `ms`, so that the client reconnects and its rights are checked again.
 */
export async function* followViews(
  addresses: readonly string[],
  readView: ReadView,
  options: FollowOptions,
): AsyncGenerator<string, void> {
  const { clock, signal, ms } = options;
  const views = addresses.map((address, look) => {
    const read = createReader(address, readView, options);
    const eventsOf = createEvents(look, options);
    return async () => eventsOf(await read());
  });
  if (ms === 0) {
    yield* (await Promise.all(views.map((nextEvents) => nextEvents()))).flat();
    return;
  }
  const endsAt = clock.monotonic() + ms;
  const idle = new Set(views);
  const unsent: string[] = [];
  const arrival = new Wakeup();
  let hasSent = false;
  // A client takes a stream without any event for a lost connection.
  while (!signal.aborted && (clock.monotonic() < endsAt || !hasSent)) {
    for (const nextEvents of idle) {
      idle.delete(nextEvents);
      void nextEvents().then((events) => {
        idle.add(nextEvents);
        unsent.push(...events);
        arrival.wake();
      });
    }
    const tickEndsAt = clock.monotonic() + TICK_MS;
    while (!signal.aborted && clock.monotonic() < tickEndsAt) {
      await arrival.waitFor(tickEndsAt - clock.monotonic(), clock, signal);
      hasSent ||= unsent.length > 0;
      yield* unsent.splice(0);
    }
  }
}

/** Creates the function that turns a view's updates into events, and leaves out repetitions. */
function createEvents(look: number, { clock, sendsAges }: FollowOptions) {
  let last: Update | undefined;
  const contentOf = ({ text }: Update) => text.replace(REVISION_AND_TIME, "");
  return (update: Update): string[] => {
    const { field, text, readAt, fault } = update;
    const events: string[] = [];
    // The cheap check comes first: an unchanged view usually returns the same cached string.
    if (!last || (last.text !== text && contentOf(last) !== contentOf(update))) {
      if (fault) publish("etask:loop:failed", { loop: "dashboard", error: fault });
      events.push(`{"look":${look},"${field}":${text}}`);
    }
    if (sendsAges && last?.readAt !== readAt) {
      events.push(JSON.stringify({ look, ageMs: Math.round(clock.monotonic() - readAt) }));
    }
    last = update;
    return events;
  };
}

/** Creates a view's reader. A past moment (`at`) is read only once, and a log incrementally. */
function createReader(address: string, readView: ReadView, { clock, signal }: FollowOptions) {
  const [name = "", queryText] = address.split(/\?(.*)/s, 2);
  const query = new URLSearchParams(queryText);
  let pastUpdate: Update | undefined;
  return async (): Promise<Update> => {
    if (pastUpdate) return pastUpdate;
    try {
      const { text, readAt, after = {} } = await readView(name, query, signal);
      const update = { field: "answer", text, readAt } as const;
      if (query.has("at")) pastUpdate = update;
      for (const [key, value] of Object.entries(after)) query.set(key, `${value}`);
      return update;
    } catch (error) {
      return refusalOf(error, clock.monotonic());
    }
  };
}

function refusalOf(error: unknown, readAt: number): Update {
  const { status, body } = refusedWith(error);
  const text = JSON.stringify({ status, ...body });
  return { field: "refused", text, readAt, fault: status === 500 ? error : undefined };
}
