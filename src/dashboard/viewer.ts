/**
 * Caches the responses of the dashboard's views (its read-only routes), and shares them between
 * users, so that ten people on one page cost as much as one.
 *
 * Concurrent requests share one computation. Followers, the browsers that receive live updates,
 * also reuse a finished response for a while. That time grows with the cost of the response and the
 * number of cached responses, so the dashboard uses only a small share of a processor. The cache is
 * bounded, and a computation is aborted once nobody waits for it.
 */
import type { App } from "../app/app.ts";
import { onAbort } from "../base/async/aborted.ts";
import type { Clock } from "../base/time/clock.ts";
import { whileAvailable } from "../diagnosis/availability.ts";
import type { Visitor } from "./access.ts";
import { type Redact, type Redaction, redactionFor } from "./redaction.ts";
import type { View } from "./views/view.ts";
import { viewDepsAt } from "./views/view.ts";

const ENTRIES_MAX = 100;
const CACHE_BYTES_MAX = 32 * 1_048_576;

/** Recomputing all followed answers may take at most 1/50 of the time, in equal shares. */
const COST_FACTOR = 50;
/** Like `COST_FACTOR`, for views that show progress. They have a separate share of 1/4. */
const PROGRESS_COST_FACTOR = 4;
const PACE_MS_DEFAULT = 1_000;
const PACE_MS_MAX = 30_000;

/** A request to a viewer. */
export interface ViewRequest {
  readonly name: string;
  readonly view: View;
  readonly query: URLSearchParams;
  readonly visitor: Visitor;
}

/** A view's answer. */
export interface Viewed {
  /** As JSON. */
  readonly text: string;
  /** Add it to the query to get only what is new. */
  readonly after: object | undefined;
}

interface Entry {
  readonly answer: Promise<Viewed>;
  readonly showsProgress: boolean;
  /** The number of requests that wait for the answer. When none is left, `stop` aborts. */
  waiting: number;
  readonly stop: AbortController;
  /** Monotonic time of its completion; 0 until then. */
  madeAt: number;
  tookMs: number;
  bytes: number;
}

/** The cache of one dashboard. */
export class Viewer {
  readonly #app: App;
  readonly #clock: Clock;
  readonly #redact: Redact | undefined;
  readonly #cache = new Map<string, Entry>();

  constructor(app: App, clock: Clock, redact?: Redact) {
    this.#app = app;
    this.#clock = clock;
    this.#redact = redact;
  }

  /**
   * Reads a view for a single request. A cached response is used if it is younger than the view's
   * `fresh` time. Abort `signal` when the caller no longer waits.
   */
  look(look: ViewRequest, signal?: AbortSignal): Promise<Viewed> {
    const entry = this.#cachedOrNew(look, () => look.view.fresh ?? 0);
    return waitFor(entry, signal);
  }

  /**
   * Reads a view for a follower, who polls. The cached response is reused for at least the view's
   * `pace`, and longer if it was expensive to compute.
   */
  follow(look: ViewRequest, signal?: AbortSignal): Promise<Viewed> {
    const { pace = PACE_MS_DEFAULT, fresh = 0 } = look.view;
    const entry = this.#cachedOrNew(look, ({ tookMs, showsProgress }) => {
      // The past does not change any more.
      if (look.query.has("at")) return PACE_MS_MAX;
      const peers = [...this.#cache.values()].filter((one) => one.showsProgress === showsProgress);
      const share = (showsProgress ? PROGRESS_COST_FACTOR : COST_FACTOR) * peers.length * tookMs;
      return Math.min(Math.max(pace, fresh, share), PACE_MS_MAX);
    });
    return waitFor(entry, signal);
  }

  /** What the visitor may see of tasks. */
  redactionFor(visitor: Visitor): Redaction {
    return redactionFor(visitor, this.#redact);
  }

  /** Drops all answers after an action, so that its user sees the effect. */
  forget(): void {
    for (const [key, { madeAt }] of this.#cache) if (madeAt > 0) this.#cache.delete(key);
  }

  /**
   * Returns the cached entry if it is still being computed or is young enough, or starts a new one.
   */
  #cachedOrNew(look: ViewRequest, ageMsMax: (cached: Entry) => number): Entry {
    const { name, query, visitor } = look;
    const payloads = visitor.rights.has("payloads");
    // Without a `redact`, all users with the same rights see the same.
    const key = JSON.stringify([name, payloads, this.#redact && { of: visitor.user }, `${query}`]);
    const askedAt = this.#clock.monotonic();
    const cached = this.#cache.get(key);
    const isUsable =
      cached &&
      !cached.stop.signal.aborted &&
      (cached.madeAt === 0 || askedAt - cached.madeAt < ageMsMax(cached));
    if (isUsable) return cached;
    const stop = new AbortController();
    const computing = this.#compute(look, payloads, stop.signal);
    const answer = whileAvailable(this.#app.checkedStore, this.#clock, computing);
    const showsProgress = look.view.showsProgress?.(query) ?? false;
    const entry = { answer, showsProgress, waiting: 0, stop, madeAt: 0, tookMs: 0, bytes: 0 };
    // Delete first, so that the map stays ordered by age.
    this.#cache.delete(key);
    this.#cache.set(key, entry);
    answer.then(
      ({ text }) => {
        entry.madeAt = this.#clock.monotonic();
        entry.tookMs = entry.madeAt - askedAt;
        entry.bytes = text.length;
        this.#trim();
      },
      () => {
        if (this.#cache.get(key) === entry) this.#cache.delete(key);
      },
    );
    return entry;
  }

  async #compute(
    { view, query, visitor }: ViewRequest,
    payloads: boolean,
    signal: AbortSignal,
  ): Promise<Viewed> {
    const deps = await viewDepsAt(this.#app, this.#clock, query, signal);
    const answer = await view.read({ ...deps, ...this.redactionFor(visitor), payloads });
    return { text: JSON.stringify(answer), after: view.after?.(answer) };
  }

  /** Drops the oldest answers first; no follower uses answers older than its interval. */
  #trim(): void {
    const oldest = this.#clock.monotonic() - PACE_MS_MAX;
    let bytes = 0;
    for (const entry of this.#cache.values()) bytes += entry.bytes;
    for (const [key, entry] of this.#cache) {
      const fits = this.#cache.size <= ENTRIES_MAX && bytes <= CACHE_BYTES_MAX;
      if (entry.madeAt === 0 || (fits && entry.madeAt > oldest)) continue;
      bytes -= entry.bytes;
      this.#cache.delete(key);
    }
  }
}

/** Waits for an entry's response. When the last waiter aborts, the computation is aborted too. */
function waitFor(entry: Entry, signal?: AbortSignal): Promise<Viewed> {
  entry.waiting += 1;
  const forget = signal
    ? onAbort(signal, () => {
        entry.waiting -= 1;
        if (entry.waiting === 0) entry.stop.abort();
      })
    : () => {};
  entry.answer.then(forget, forget);
  return entry.answer;
}
