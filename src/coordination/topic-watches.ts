/**
 * Watches many *topics* with a bounded number of watches. A topic is a small subrange of one large
 * key range, such as the keys of a task whose result somebody awaits.
 *
 * Normally each topic gets a *narrow* watch of its own subrange. When there are too many topics, at
 * once or per second, new topics share one *wide* watch of the whole range, which needs no request
 * per topic. Once the load has fallen, the wide watch is split into narrow ones again.
 *
 * Each topic is served by exactly one watch, and no change is lost in a switch. A running narrow
 * watch stays until its last listener leaves. The narrow watches that replace the wide one start at
 * the last revision that the wide one has delivered.
 *
 * If the store's watches may lose events, the keys of the wide watch's topics are also read
 * periodically (`checks/topic-checks.ts`).
 */
import type { Runtime } from "../base/async/loop.ts";
import { outsideClock } from "../base/events/outside.ts";
import type { CancelTimer } from "../base/time/clock.ts";
import type { KeyRange } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { TopicChecks } from "./checks/topic-checks.ts";
import { SharedWatch, type SharedWatchOwner, type TopicCatchUp } from "./shared-watch.ts";

/** The maximum number of topics with narrow watches. */
export const NARROW_MAX = 100;
/** The maximum number of narrow watches that start within one second. */
export const NARROW_PER_SECOND_MAX = 50;
/** The wide watch is split once the load has stayed within half of both maximums for this long. */
const REVIEW_MS = 5_000;
/**
 * How often the wide watch is checked for having stopped. It is short, so that the watch is
 * reopened before the checks of its topics declare its history lost.
 */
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
  /** Whether the load has exceeded half of either maximum since the last review. */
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

  /**
   * Adds a listener, after which the caller must start or open the topic's watch. Does nothing
   * after `close`.
   */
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

  /**
   * Starts the topic's watch after the revision that `find` returns, unless it is running. If the
   * topic moves to another watch meanwhile, that watch is started too.
   */
  async open(
    topic: string,
    find: (watch: SharedWatch<Listener>) => Promise<Revision>,
  ): Promise<void> {
    // Yield first, so that a burst of new topics can switch to the wide watch before any opens.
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

  /** Chooses the watch for a new topic: the wide one if it exists or is needed, else a new one. */
  #watchForNew(topic: string): SharedWatch<Listener> {
    const now = this.#runtime.clock.monotonic();
    if (now >= this.#second.endsAt) this.#second = { endsAt: now + 1_000, topics: 0 };
    this.#second.topics += 1;
    const rate = this.#second.topics / NARROW_PER_SECOND_MAX;
    // A load of 1 means that one of the two maximums is reached.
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

  /** Creates the wide watch, and moves the topics whose narrow watches have not started into it. */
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

  /** After `REVIEW_MS`, splits the wide watch, unless it was busy or is recovering from a gap. */
  #reviewLater(wide: SharedWatch<Listener>): void {
    this.#wasBusy = this.#size > NARROW_MAX / 2;
    this.#cancelReview = outsideClock(this.#runtime.clock).after(REVIEW_MS, () => {
      if (this.#wasBusy || wide.hasGap) this.#reviewLater(wide);
      else this.#split(wide);
    });
  }

  /** Replaces the wide watch with a narrow one for each of its topics. */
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
