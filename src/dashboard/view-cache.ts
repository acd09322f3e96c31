/**
 * Reads the dashboard's views (its read-only routes), and shares the answers between users, so that
 * ten people on one page cost as much as one. A read is aborted once nobody waits for it.
 *
 * Browsers that receive live updates poll this cache. For them a view is read again every second.
 * Only its own cost makes that rarer: one that keeps taking 1 s is read again 8 s later.
 */
import type { App } from "../app/app.ts";
import { onAbort } from "../base/async/aborted.ts";
import { remember } from "../base/collections/remember.ts";
import type { Clock } from "../base/time/clock.ts";
import { whileAvailable } from "../diagnosis/availability.ts";
import type { Visitor } from "./access.ts";
import { type Redact, type Redaction, redactionFor } from "./redaction.ts";
import { type View, viewDepsAt } from "./views/view.ts";

const ENTRIES_MAX = 100;
const CACHE_BYTES_MAX = 32 * 1_048_576;
const DURATIONS_MAX = 1_000;

const INTERVAL_MS_DEFAULT = 1_000;
/** A read may take this long for free. Each further millisecond costs `PAUSE_FACTOR` of pause. */
const CHEAP_MS = 200;
const PAUSE_FACTOR = 10;
const PAUSE_MS_MAX = 30_000;

/** Who asks for which view. */
export interface ViewRequest {
  readonly name: string;
  readonly view: View;
  readonly query: URLSearchParams;
  readonly visitor: Visitor;
}

/** A view's answer. */
export interface ViewAnswer {
  /** As JSON. */
  readonly text: string;
  /** Query parameters with which the next read returns only what is new, as for a log. */
  readonly after: object | undefined;
  /** The monotonic time at which the read began. */
  readonly readAt: number;
}

/** One read of a view. Its times are monotonic, and infinite until they are known. */
interface Entry {
  readonly result: PromiseWithResolvers<ViewAnswer>;
  /** The number of requests that wait for the answer. When none is left, `stop` aborts. */
  waiting: number;
  readonly stop: AbortController;
  startedAt: number;
  /** When followers need a new read. */
  expiresAt: number;
  bytes: number;
}

const NOT_YET = Number.POSITIVE_INFINITY;

/** The cache of one dashboard. */
export class ViewCache {
  readonly #app: App;
  readonly #clock: Clock;
  readonly #redact: Redact | undefined;
  readonly #cache = new Map<string, Entry>();
  /** How long the last read for each key took. It outlasts the answer. */
  readonly #lastTookMs = new Map<string, number>();

  constructor(app: App, clock: Clock, redact?: Redact) {
    this.#app = app;
    this.#clock = clock;
    this.#redact = redact;
  }

  /** Reads a view afresh. Abort `signal` when the caller no longer waits. */
  read(request: ViewRequest, signal?: AbortSignal): Promise<ViewAnswer> {
    return this.follow(request, signal, this.#clock.monotonic());
  }

  /** Returns a recent answer whose read began after the monotonic time `readAfter`. */
  follow(
    request: ViewRequest,
    signal?: AbortSignal,
    readAfter: number = Number.NEGATIVE_INFINITY,
  ): Promise<ViewAnswer> {
    const { name, query, visitor } = request;
    const payloads = visitor.rights.has("payloads");
    // Without a `redact`, all users with the same rights see the same.
    const key = JSON.stringify([name, payloads, this.#redact && { of: visitor.user }, `${query}`]);
    const cached = this.#cache.get(key);
    const isCurrent =
      cached && !cached.stop.signal.aborted && this.#clock.monotonic() < cached.expiresAt;
    if (isCurrent && cached.startedAt > readAfter) return waitFor(cached, signal);
    const entry = newEntry();
    // Delete first, so that the map stays ordered by age.
    this.#cache.delete(key);
    this.#cache.set(key, entry);
    void this.#fill(key, entry, request, isCurrent ? cached : undefined);
    return waitFor(entry, signal);
  }

  /** What the visitor may see of tasks. */
  redactionFor(visitor: Visitor): Redaction {
    return redactionFor(visitor, this.#redact);
  }

  /** Waits for the `previous` read, so that however many ask, a view is read once at a time. */
  async #fill(key: string, entry: Entry, request: ViewRequest, previous?: Entry): Promise<void> {
    await previous?.result.promise.catch(() => {});
    const clock = this.#clock;
    entry.startedAt = clock.monotonic();
    try {
      const computing = this.#compute(request, entry);
      const answer = await whileAvailable(this.#app.checkedStore, clock, computing);
      const endedAt = clock.monotonic();
      const costMs = this.#costOf(key, endedAt - entry.startedAt);
      entry.expiresAt = expiryOf(request, entry.startedAt, endedAt, costMs);
      entry.bytes = answer.text.length;
      entry.result.resolve(answer);
    } catch (error) {
      entry.expiresAt = clock.monotonic() + INTERVAL_MS_DEFAULT;
      entry.result.reject(error);
    }
    this.#trim();
  }

  async #compute({ view, query, visitor }: ViewRequest, entry: Entry): Promise<ViewAnswer> {
    const payloads = visitor.rights.has("payloads");
    const deps = await viewDepsAt(this.#app, this.#clock, query, entry.stop.signal);
    const answer = await view.read({ ...deps, ...this.redactionFor(visitor), payloads });
    return { text: JSON.stringify(answer), after: view.after?.(answer), readAt: entry.startedAt };
  }

  /** The shorter of the last two reads, because anything can hold up one, even another view. */
  #costOf(key: string, tookMs: number): number {
    const lastTookMs = this.#lastTookMs.get(key) ?? tookMs;
    remember(this.#lastTookMs, key, tookMs, DURATIONS_MAX);
    return Math.min(tookMs, lastTookMs);
  }

  /** Drops the answers that have expired, and then the oldest until the rest fit. */
  #trim(): void {
    const now = this.#clock.monotonic();
    let bytes = 0;
    for (const entry of this.#cache.values()) bytes += entry.bytes;
    for (const [key, entry] of this.#cache) {
      const fits = this.#cache.size <= ENTRIES_MAX && bytes <= CACHE_BYTES_MAX;
      if (entry.expiresAt === NOT_YET || (fits && now < entry.expiresAt)) continue;
      bytes -= entry.bytes;
      this.#cache.delete(key);
    }
  }
}

function newEntry(): Entry {
  const result = Promise.withResolvers<ViewAnswer>();
  const stop = new AbortController();
  return { result, waiting: 0, stop, startedAt: NOT_YET, expiresAt: NOT_YET, bytes: 0 };
}

/** Until when followers get the answer of a read. */
function expiryOf(
  { view, query }: ViewRequest,
  startedAt: number,
  endedAt: number,
  costMs: number,
): number {
  // The past does not change any more.
  if (query.has("at")) return endedAt + PAUSE_MS_MAX;
  const { intervalMs = INTERVAL_MS_DEFAULT } = view;
  const pauseMs = Math.min(PAUSE_FACTOR * (costMs - CHEAP_MS), PAUSE_MS_MAX);
  return Math.max(startedAt + intervalMs, endedAt + pauseMs);
}

/** Waits for an entry's response. When the last waiter aborts, the computation is aborted too. */
function waitFor(entry: Entry, signal?: AbortSignal): Promise<ViewAnswer> {
  const answer = entry.result.promise;
  entry.waiting += 1;
  if (!signal) return answer;
  const removeListener = onAbort(signal, () => {
    entry.waiting -= 1;
    if (entry.waiting === 0) entry.stop.abort();
  });
  answer.then(removeListener, removeListener);
  return answer;
}
