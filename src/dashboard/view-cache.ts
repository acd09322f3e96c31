/**
 * Caches the responses of the dashboard's views (its read-only routes), and shares them between
 * users, so that ten people on one page cost as much as one. Concurrent requests share one
 * computation, which is aborted once nobody waits for it.
 *
 * Browsers that receive live updates poll this cache. For them a response is reused for so long
 * that all recomputing together takes at most 1/50 of the time. If 4 responses are cached, one that
 * took 20 ms is reused for 50 × 4 × 20 ms = 4 s.
 */
import type { App } from "../app/app.ts";
import { onAbort } from "../base/async/aborted.ts";
import type { Clock } from "../base/time/clock.ts";
import { whileAvailable } from "../diagnosis/availability.ts";
import type { Visitor } from "./access.ts";
import { type Redact, type Redaction, redactionFor } from "./redaction.ts";
import { type View, viewDepsAt } from "./views/view.ts";

const ENTRIES_MAX = 100;
const CACHE_BYTES_MAX = 32 * 1_048_576;

const COST_FACTOR = 50;
/** Views that show progress are counted separately, and may take 1/4 of the time. */
const PROGRESS_COST_FACTOR = 4;
const INTERVAL_MS_DEFAULT = 1_000;
const INTERVAL_MS_MAX = 30_000;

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
}

interface Entry {
  readonly answer: Promise<ViewAnswer>;
  readonly showsProgress: boolean;
  /** The number of requests that wait for the answer. When none is left, `stop` aborts. */
  waiting: number;
  readonly stop: AbortController;
  /** The monotonic time of its completion; 0 until then. */
  madeAt: number;
  tookMs: number;
  bytes: number;
}

const isComputing = ({ madeAt }: Entry) => madeAt === 0;

/** The cache of one dashboard. */
export class ViewCache {
  readonly #app: App;
  readonly #clock: Clock;
  readonly #redact: Redact | undefined;
  readonly #cache = new Map<string, Entry>();

  constructor(app: App, clock: Clock, redact?: Redact) {
    this.#app = app;
    this.#clock = clock;
    this.#redact = redact;
  }

  /** Reads a view for a single request. Abort `signal` when the caller no longer waits. */
  read(request: ViewRequest, signal?: AbortSignal): Promise<ViewAnswer> {
    const entry = this.#cachedOrNew(request, () => request.view.maxAgeMs ?? 0);
    return waitFor(entry, signal);
  }

  /** Reads a view for a browser that receives live updates. */
  follow(request: ViewRequest, signal?: AbortSignal): Promise<ViewAnswer> {
    const { updateIntervalMs = INTERVAL_MS_DEFAULT, maxAgeMs = 0 } = request.view;
    const entry = this.#cachedOrNew(request, ({ tookMs, showsProgress }) => {
      // The past does not change any more.
      if (request.query.has("at")) return INTERVAL_MS_MAX;
      const peers = [...this.#cache.values()].filter((one) => one.showsProgress === showsProgress);
      const factor = showsProgress ? PROGRESS_COST_FACTOR : COST_FACTOR;
      const affordableIntervalMs = factor * peers.length * tookMs;
      return Math.min(Math.max(updateIntervalMs, maxAgeMs, affordableIntervalMs), INTERVAL_MS_MAX);
    });
    return waitFor(entry, signal);
  }

  /** What the visitor may see of tasks. */
  redactionFor(visitor: Visitor): Redaction {
    return redactionFor(visitor, this.#redact);
  }

  /** Drops all answers after an action, so that its user sees the effect. */
  clear(): void {
    for (const [key, entry] of this.#cache) if (!isComputing(entry)) this.#cache.delete(key);
  }

  #cachedOrNew(request: ViewRequest, maxAgeMsOf: (cached: Entry) => number): Entry {
    const { name, query, visitor } = request;
    const payloads = visitor.rights.has("payloads");
    // Without a `redact`, all users with the same rights see the same.
    const key = JSON.stringify([name, payloads, this.#redact && { of: visitor.user }, `${query}`]);
    const askedAt = this.#clock.monotonic();
    const cached = this.#cache.get(key);
    const isUsable =
      cached &&
      !cached.stop.signal.aborted &&
      (isComputing(cached) || askedAt - cached.madeAt < maxAgeMsOf(cached));
    if (isUsable) return cached;
    const stop = new AbortController();
    const computing = this.#compute(request, stop.signal);
    const answer = whileAvailable(this.#app.checkedStore, this.#clock, computing);
    const showsProgress = request.view.showsProgress?.(query) ?? false;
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

  async #compute({ view, query, visitor }: ViewRequest, signal: AbortSignal): Promise<ViewAnswer> {
    const payloads = visitor.rights.has("payloads");
    const deps = await viewDepsAt(this.#app, this.#clock, query, signal);
    const answer = await view.read({ ...deps, ...this.redactionFor(visitor), payloads });
    return { text: JSON.stringify(answer), after: view.after?.(answer) };
  }

  /** Drops the answers that are too old to be used, and then the oldest until the rest fit. */
  #trim(): void {
    const oldest = this.#clock.monotonic() - INTERVAL_MS_MAX;
    let bytes = 0;
    for (const entry of this.#cache.values()) bytes += entry.bytes;
    for (const [key, entry] of this.#cache) {
      const fits = this.#cache.size <= ENTRIES_MAX && bytes <= CACHE_BYTES_MAX;
      if (isComputing(entry) || (fits && entry.madeAt > oldest)) continue;
      bytes -= entry.bytes;
      this.#cache.delete(key);
    }
  }
}

/** Waits for an entry's response. When the last waiter aborts, the computation is aborted too. */
function waitFor(entry: Entry, signal?: AbortSignal): Promise<ViewAnswer> {
  entry.waiting += 1;
  if (!signal) return entry.answer;
  const removeListener = onAbort(signal, () => {
    entry.waiting -= 1;
    if (entry.waiting === 0) entry.stop.abort();
  });
  entry.answer.then(removeListener, removeListener);
  return entry.answer;
}
