/**
 * Caches the answers of the dashboard's views, and shares them between users.
 *
 * Ten people on one page cost as much as one: concurrent requests share an answer, and followers
 * share it for some time. This time grows with the cost of the answer and with the number of
 * followed answers, so the dashboard uses only a small share of a processor, however many people
 * watch. Memory does not grow with the number of tasks. Once nobody waits for an answer any more,
 * nothing more is read for it.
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
/** The same for the answers that show progress, which have a share of their own. */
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
   * The current answer, or a slightly older one if it is expensive. `signal` aborts when the user
   * no longer waits for it; likewise below.
   */
  look(look: ViewRequest, signal?: AbortSignal): Promise<Viewed> {
    const entry = this.#read(look, () => look.view.fresh ?? 0);
    return waitFor(entry, signal);
  }

  /** The answer for a follower, who asks again and again. */
  follow(look: ViewRequest, signal?: AbortSignal): Promise<Viewed> {
    const { pace = PACE_MS_DEFAULT, fresh = 0 } = look.view;
    const entry = this.#read(look, ({ tookMs, showsProgress }) => {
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

  #read(look: ViewRequest, ageMsMax: (cached: Entry) => number): Entry {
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
    const making = this.#make(look, payloads, stop.signal);
    const answer = whileAvailable(this.#app.checkedStore, this.#clock, making);
    const showsProgress = look.view.showsProgress?.(query) ?? false;
    const entry = { answer, showsProgress, waiting: 0, stop, madeAt: 0, tookMs: 0, bytes: 0 };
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

  async #make(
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

/** The answer. When the last one who waits for it goes away, no more is read for it. */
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
