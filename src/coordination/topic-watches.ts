/**
 * Watches many *topics*, such as awaited tasks, each of which is a small part of one key range.
 *
 * *Narrow*: each topic has a watch of its own range. *Wide*: there are too many topics, at once or
 * per second, so new ones share a watch of the whole range, which costs no request per topic.
 *
 * Each topic is served by exactly one watch, and no change is lost in a switch. A narrow watch that
 * runs stays until its last listener leaves. When the wide watch ends, the narrow ones that replace
 * it start at its position.
 *
 * Where watches may lose events, the topics of the wide one are checked (`checks/topic-checks.ts`).
 */
import type { Runtime } from "../base/async/loop.ts";
import { outsideClock } from "../base/events/outside.ts";
import type { CancelTimer } from "../base/time/clock.ts";
import type { KeyRange } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { TopicChecks } from "./checks/topic-checks.ts";
import { SharedWatch, type SharedWatchOwner, type TopicCatchUp } from "./shared-watch.ts";

/** Most topics with watches of their own. */
export const NARROW_MAX = 100;
/** Most narrow watches that begin within a second. */
export const NARROW_PER_SECOND_MAX = 50;
/** The wide watch ends after a whole period of this length within half of both bounds. */
const REVIEW_MS = 5_000;
/** Short, so that a silent wide watch is replaced before the checks of its topics give up on it. */
const WIDE_CHECK_MS = 2_000;

/**
 * Describes the wide watch, and the narrow ones. `catchUp` is used when the watch of a new topic
 * starts, and by the checks of the wide watch. An owner without it must give a `check.spotCheck`.
 */
export interface TopicWatchesOwner<Listener> extends SharedWatchOwner<Listener> {
  rangeOf(topic: string): KeyRange;
  /** A revision up to which a listener needs no events. It saves calls of `catchUp`. */
  knownAt?(listener: Listener): Revision;
}

/** The listeners of many topics, and their watches. */
export class TopicWatches<Listener> {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #owner: TopicWatchesOwner<Listener>;
  readonly #narrow = new Map<string, SharedWatch<Listener>>();
  readonly #closing = new Set<Promise<void>>();
  readonly #checks: TopicChecks<Listener> | undefined;
  #wide: SharedWatch<Listener> | undefined;
  /** The topics that were added in the current second. */
  #second = { endsAt: 0, topics: 0 };
  /** Whether half of a bound was exceeded since the last review. */
  #wasBusy = false;
  #cancelReview: CancelTimer | undefined;
  #isClosed = false;

  constructor(store: Store, runtime: Runtime, owner: TopicWatchesOwner<Listener>) {
    this.#store = store;
    this.#runtime = runtime;
    this.#owner = owner;
    if (store.hasLosslessWatches || !owner.catchUp) return;
    this.#checks = new TopicChecks({
      store,
      clock: runtime.clock,
      catchUp: owner.catchUp,
      rangeOf: (topic) => owner.rangeOf(topic),
      knownAt: (listener) => owner.knownAt?.(listener) ?? 0,
      watchOf: (topic) => this.of(topic),
      wide: () => this.#wide,
    });
  }

  /** The listeners by topic: first those of narrow watches, which are the older ones. */
  *topics(): Generator<[string, ReadonlySet<Listener>], void> {
    for (const watch of this.#narrow.values()) yield* watch.topics;
    if (this.#wide) yield* this.#wide.topics;
  }

  /** The watch that serves a topic at present. After an `await` it may be another. */
  of(topic: string): SharedWatch<Listener> | undefined {
    return this.#narrow.get(topic) ?? (this.#wide?.topics.has(topic) ? this.#wide : undefined);
  }

  isWide(watch: SharedWatch<Listener>): boolean {
    return watch === this.#wide;
  }

  /** The caller then starts or opens the topic's watch. Does nothing after `close`. */
  add(topic: string, listener: Listener): void {
    if (this.#isClosed) return;
    const watch = this.of(topic) ?? this.#watchForNew(topic);
    watch.add(topic, listener);
  }

  /** May be called during a delivery. */
  delete(topic: string, listener: Listener): void {
    const watch = this.of(topic);
    watch?.delete(topic, listener);
    if (watch?.topics.size === 0 && this.#narrow.delete(topic)) this.#discard(watch);
  }

  /** As `SharedWatch.open`, for whichever watch serves the topic in the end. */
  async open(
    topic: string,
    find: (watch: SharedWatch<Listener>) => Promise<Revision>,
  ): Promise<void> {
    // Many topics that are added at once then open only the wide watch.
    await Promise.resolve();
    while (!this.#isClosed) {
      const watch = this.of(topic);
      if (!watch || watch.isRunning) return;
      await watch.open(() => find(watch));
    }
  }

  /** Ends all watches for good. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelReview?.();
    for (const watch of this.#narrow.values()) this.#discard(watch);
    if (this.#wide) this.#discard(this.#wide);
    await Promise.all([...this.#closing, this.#checks?.close()]);
  }

  get #size(): number {
    return this.#narrow.size + (this.#wide?.topics.size ?? 0);
  }

  #watchForNew(topic: string): SharedWatch<Listener> {
    const now = this.#runtime.clock.monotonic();
    if (now >= this.#second.endsAt) this.#second = { endsAt: now + 1_000, topics: 0 };
    this.#second.topics += 1;
    const rate = this.#second.topics / NARROW_PER_SECOND_MAX;
    const load = Math.max(rate, (this.#size + 1) / NARROW_MAX);
    this.#wasBusy ||= load > 0.5;
    return (
      this.#wide ?? (load > 1 ? this.#widen() : this.#createNarrow(topic, this.#owner.catchUp))
    );
  }

  #createNarrow(topic: string, catchUp?: TopicCatchUp<Listener>): SharedWatch<Listener> {
    const watch = new SharedWatch(this.#store, this.#runtime, {
      ...this.#owner,
      range: this.#owner.rangeOf(topic),
      catchUp,
      idleMs: 0,
    });
    this.#narrow.set(topic, watch);
    return watch;
  }

  #widen(): SharedWatch<Listener> {
    const wide = new SharedWatch(this.#store, this.#runtime, {
      ...this.#owner,
      check: {
        everyMs: () => WIDE_CHECK_MS,
        ...this.#owner.check,
        isHuge: true,
        changedAt: () => this.#checks?.changedAt ?? 0,
      },
      catchUp: undefined,
    });
    this.#wide = wide;
    for (const [topic, watch] of this.#narrow) {
      if (watch.isRunning) continue;
      for (const listener of watch.topics.get(topic) ?? []) wide.add(topic, listener);
      this.#narrow.delete(topic);
      this.#discard(watch);
    }
    this.#reviewLater(wide);
    this.#checks?.start();
    return wide;
  }

  #reviewLater(wide: SharedWatch<Listener>): void {
    this.#wasBusy = this.#size > NARROW_MAX / 2;
    this.#cancelReview = outsideClock(this.#runtime.clock).after(REVIEW_MS, () => {
      if (this.#wasBusy || wide.hasGap) this.#reviewLater(wide);
      else this.#split(wide);
    });
  }

  #split(wide: SharedWatch<Listener>): void {
    this.#wide = undefined;
    for (const [topic, listeners] of wide.topics) {
      const watch = this.#createNarrow(topic);
      for (const listener of listeners) watch.add(topic, listener);
      if (wide.isRunning) watch.start(wide.position);
      this.#checks?.moved(topic);
    }
    this.#discard(wide);
  }

  #discard(watch: SharedWatch<Listener>): void {
    const closing = watch.close().finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
  }
}
