/**
 * Holds all subqueues of one queue that a worker knows, and keeps each in the right index and state
 * (`SubqueueState`). A subqueue holds the waiting tasks with the same limits and keys. *Keyed*
 * ones, such as one for each customer, are served round-robin, and the other, *plain* ones by age.
 *
 * Normally a subqueue is *cached*: its first tasks are in memory, in `feed.window`. There may be
 * any number of keyed subqueues. Beyond {@link CACHED_MAX}, those that are blocked or last in order
 * are *evicted*: only their state is kept, and they are read again when they are next. Their tasks
 * may be gone by then, so other subqueues do not wait for that read.
 *
 * Subqueues are sorted by text that begins with the priority (`level`). A task's `order` goes on
 * with its age. A subqueue's `position` is the order of its first task, moved back by the
 * round-robin, and made unique by a `tieBreak`.
 */
import type { PermitShortage } from "../../../broker/limits/permit-cache.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import { prefixRange } from "../../../store/range.ts";
import { rangeOfOwnSubqueue } from "../../../task/keys/limit-keys.ts";
import { readyOrder } from "../../../task/keys/ready-keys.ts";
import { SubqueueChoice, type SubqueueChoiceDeps } from "../arbiter/subqueue-choice.ts";
import type { StartDeps } from "../may-start.ts";
import { PickedEntries } from "../picked-entries.ts";
import type { QueueSettings } from "../queue-settings.ts";
import { type FeedDeps, ReadyFeed } from "../ready-feed.ts";
import { LoadWaits } from "./load-waits.ts";
import type { PermitView } from "./permit-view.ts";
import { RoundRobin, sortKeyOf } from "./round-robin.ts";
import {
  type CachedSubqueue,
  limitsNeeded,
  type Subqueue,
  type SubqueueState,
} from "./subqueue.ts";
import { SubqueueIndex } from "./subqueue-index.ts";
import { SubqueueLoader } from "./subqueue-loader.ts";

/** Tasks cached per subqueue at first. */
const CAPACITY_MIN = 8;
/** Most subqueues with cached tasks. */
const CACHED_MAX = 20_000;
/**
 * A ready subqueue is evicted only while more than this many are ready, so that blocked ones cannot
 * crowd them out.
 */
const READY_MIN = 1_000;
/** Most evicted subqueues that are read at the same time. */
const RELOADING_MAX = 64;
const LOADING: SubqueueState = { name: "loading" };

/** Dependencies of the subqueues of one queue. */
export interface SubqueuesDeps extends FeedDeps, SubqueueChoiceDeps, Pick<StartDeps, "space"> {
  readonly settings: Pick<QueueSettings, "isPaused" | "hasPausedTypes">;
  readonly permits: PermitView;
}

/** The subqueues of one queue. */
export class SubqueueTable {
  /** Each subqueue is either `cached` or `evicted`, under the prefix of its tasks' store keys. */
  readonly cached: Map<string, CachedSubqueue> = new Map();
  readonly evicted: Map<string, Subqueue> = new Map();
  /** Each subqueue is also in one of these three indexes, which sort it by state and position. */
  readonly plain: SubqueueIndex<CachedSubqueue>;
  readonly keyed: SubqueueIndex<CachedSubqueue>;
  readonly evictedIndex: SubqueueIndex<Subqueue>;
  readonly indexes: readonly SubqueueIndex<Subqueue>[];
  /**
   * The tasks that this worker is trying to take. They are tracked here, because a subqueue and its
   * cache are removed as soon as its last task is chosen.
   */
  readonly picked: PickedEntries = new PickedEntries();
  readonly roundRobin: RoundRobin;
  /** Decides which worker takes from a subqueue. */
  readonly choice: SubqueueChoice;
  /** Makes other tasks wait while a subqueue's next task is being read. */
  readonly waits: LoadWaits;
  readonly loader: SubqueueLoader;
  readonly #deps: SubqueuesDeps;
  /** For each keyed subqueue, the position of its first task by priority and age alone; sorted. */
  readonly #keyedByAge = new OrderedMap<true>();

  constructor(deps: SubqueuesDeps) {
    this.#deps = deps;
    const { clock } = deps.runtime;
    this.plain = new SubqueueIndex(clock, (due) => this.#onUnblocked(due, this.keyed));
    this.keyed = new SubqueueIndex(clock, (due) => this.#onUnblocked(due, this.plain));
    this.evictedIndex = new SubqueueIndex(clock, () => this.#onUnblocked());
    this.indexes = [this.plain, this.keyed, this.evictedIndex];
    this.roundRobin = new RoundRobin(deps.runtime, (limit) => deps.permits.numberOf(limit));
    this.choice = new SubqueueChoice(deps);
    this.waits = new LoadWaits(clock, deps.arbiter);
    const { waits, cached, keyed } = this;
    const onLoaded = this.#onLoaded;
    this.loader = new SubqueueLoader({ ...deps, clock, waits, cached, keyed, onLoaded });
  }

  /** Makes the next search for a task start afresh. */
  discardChoices(): void {
    this.plain.next = undefined;
    this.keyed.next = undefined;
  }

  indexOf({ isKeyed }: CachedSubqueue): SubqueueIndex<CachedSubqueue> {
    return isKeyed ? this.keyed : this.plain;
  }

  /**
   * The position of a subqueue: normally that of its first task, moved back by the round-robin. A
   * keyed subqueue whose first task has had to wait for a budget keeps that task's rank instead.
   */
  positionOf(subqueue: CachedSubqueue): string {
    const { head, headOrder = "" } = subqueue.feed.window;
    const rank = head && subqueue.isKeyed ? this.#deps.permits.rankOf(head) : undefined;
    return rank === undefined ? sortKeyOf(headOrder, subqueue) : `${rank}${subqueue.tieBreak}`;
  }

  /** The order of the oldest keyed task of a priority, even if its subqueue is blocked. */
  oldestIn(level: string): string | undefined {
    const [first] = this.#keyedByAge.within(prefixRange(level));
    return first?.[0];
  }

  /** Adds the subqueue of a task, still without the task; `undefined` if the task is damaged. */
  add(task: ReadyEntry | undefined): CachedSubqueue | undefined {
    const member =
      task && this.roundRobin.add(rangeOfOwnSubqueue(task.key).start, limitsNeeded(task));
    if (!member) return undefined;
    const subqueue = this.#addCached({ ...member, state: LOADING, age: undefined });
    // Outside of a listing, an unknown subqueue was empty, so its cache is complete without a read.
    if (!this.loader.isListing) subqueue.feed.window.extend(subqueue.feed.window.range.end);
    return subqueue;
  }

  /** Replaces a subqueue with a new object for it, whose cache is empty. */
  replaceWithEmpty(subqueue: CachedSubqueue): CachedSubqueue {
    this.#remove(subqueue);
    return this.#addCached(subqueue);
  }

  /** Gives a subqueue its state after a change of its tasks: `ready`, `loading` or `removed`. */
  update(subqueue: CachedSubqueue): void {
    const { head, complete } = subqueue.feed.window;
    if (subqueue.isKeyed) this.#setAge(subqueue, head && readyOrder(head.key));
    if (!head && complete) {
      this.#remove(subqueue);
      this.roundRobin.remove(subqueue);
      return;
    }
    this.choice.forget(subqueue);
    if (!head) this.loader.cancelReads(subqueue);
    if (subqueue.feed.isLow && !subqueue.keysOnly) this.loader.want(subqueue);
    if (!head) {
      this.indexOf(subqueue).move(subqueue, LOADING);
      // If its cached tasks were all skipped, no take follows that would start the refill. So wake
      // the worker.
      this.#deps.changed();
      return;
    }
    this.indexOf(subqueue).move(subqueue, { name: "ready", position: this.positionOf(subqueue) });
    if (subqueue.isKeyed && this.cached.size > CACHED_MAX && this.keyed.ready.size > READY_MIN) {
      const [, last] = this.keyed.ready.last ?? [];
      if (last) this.#evict(last, last.state);
    }
  }

  /**
   * Blocks a subqueue until its semaphore may have a permit again, or at the latest until the time
   * `until`. Evicts a keyed one if the cache is full.
   */
  block(subqueue: CachedSubqueue, { semaphore, until }: PermitShortage): void {
    subqueue.wasBlocked = true;
    subqueue.lastBlockedOn = semaphore;
    const position = this.positionOf(subqueue);
    const state: SubqueueState = { name: "blocked", position, semaphore };
    const evicts = subqueue.isKeyed && this.cached.size > CACHED_MAX;
    if (evicts) this.#evict(subqueue, state);
    else this.indexOf(subqueue).move(subqueue, state);
    (evicts ? this.evictedIndex : this.indexOf(subqueue)).blocked.wakeAt(semaphore, until);
  }

  /**
   * Called with the store key of a waiting task. Returns whether its subqueue is evicted. If so,
   * and the task goes before the subqueue's position, the subqueue moves forward.
   */
  repositionIfEvicted(key: string): boolean {
    const subqueue = this.evicted.get(rangeOfOwnSubqueue(key).start);
    if (!subqueue) return false;
    const order = readyOrder(key);
    if (subqueue.age === undefined || order < subqueue.age) this.#setAge(subqueue, order);
    const { state } = subqueue;
    const position = sortKeyOf(order, subqueue);
    if (state.position === undefined || state.position <= position) return true;
    const { blocked } = this.evictedIndex;
    // Moving a blocked subqueue blocks its semaphore again, so an earlier unblock is repeated.
    const wasUnblocked = state.name === "blocked" && !blocked.waitsFor(state.semaphore);
    this.evictedIndex.move(subqueue, { ...state, position });
    if (wasUnblocked) blocked.unblock(state.semaphore);
    return true;
  }

  /**
   * Brings back the evicted subqueues that go before the position `next`, and more of them while
   * the cache is less than half full.
   */
  reloadBefore(next: string | undefined): void {
    while (this.keyed.reloading < RELOADING_MAX) {
      const first = this.evictedIndex.first;
      if (first?.state.position === undefined) return;
      const isNext = next === undefined || first.state.position < next;
      if (!isNext && this.cached.size >= CACHED_MAX / 2) return;
      this.evictedIndex.move(first, { name: "removed" });
      this.evicted.delete(first.key);
      const subqueue = this.#addCached(first);
      this.keyed.move(subqueue, { name: "reloading" });
      this.loader.want(subqueue);
    }
  }

  #evict(old: CachedSubqueue, state: SubqueueState): void {
    this.#remove(old);
    const { key, tieBreak, rotation, isKeyed, age } = old;
    const subqueue: Subqueue = { key, tieBreak, rotation, isKeyed, age, state: LOADING };
    this.evicted.set(key, subqueue);
    this.evictedIndex.move(subqueue, state);
  }

  /** Creates a subqueue object with an empty cache, and adds it to {@link cached}. */
  #addCached({ key, tieBreak, rotation, isKeyed, age }: Subqueue): CachedSubqueue {
    const { store, knows } = this.#deps;
    const changed = () => this.#onLoaded(subqueue, []);
    const feed = new ReadyFeed({ store, knows, changed }, prefixRange(key), CAPACITY_MIN);
    feed.restart();
    const subqueue: CachedSubqueue = {
      key,
      tieBreak,
      rotation,
      isKeyed,
      age,
      state: LOADING,
      feed,
    };
    this.cached.set(key, subqueue);
    return subqueue;
  }

  #remove(subqueue: CachedSubqueue): void {
    this.indexOf(subqueue).move(subqueue, { name: "removed" });
    this.cached.delete(subqueue.key);
    this.choice.forget(subqueue);
    this.loader.cancelReads(subqueue);
    this.waits.end(subqueue);
  }

  /**
   * If a timer of one index has unblocked the `due` semaphores, unblocks them in the other too.
   * Otherwise the index whose timer fires first would get every start of a shared rate limit.
   */
  #onUnblocked(due: readonly string[] = [], otherIndex?: SubqueueIndex<CachedSubqueue>): void {
    for (const semaphore of due) otherIndex?.blocked.unblock(semaphore);
    this.discardChoices();
    this.#deps.changed();
  }

  /**
   * Called after a read of a subqueue. `gone` are tasks that were no longer stored: other workers
   * have taken them, and the watch has not reported that yet. They count as turns in the
   * round-robin.
   */
  readonly #onLoaded = (subqueue: CachedSubqueue, gone: readonly ReadyEntry[]): void => {
    for (const task of gone) this.roundRobin.countStart(subqueue, limitsNeeded(task));
    this.waits.end(subqueue);
    if (subqueue.state.name !== "removed") this.update(subqueue);
    this.#deps.changed();
  };

  #setAge(subqueue: Subqueue, order: string | undefined): void {
    const age = order === undefined ? undefined : `${order}${subqueue.tieBreak}`;
    if (age === subqueue.age) return;
    if (subqueue.age !== undefined) this.#keyedByAge.delete(subqueue.age);
    if (age !== undefined) this.#keyedByAge.set(age, true);
    subqueue.age = age;
  }
}
