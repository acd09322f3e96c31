/**
 * All subqueues of one queue that a worker knows, each in the state that its tasks call for.
 *
 * There may be any number of keyed subqueues. Beyond {@link CACHED_MAX}, those that are blocked or
 * last in order are evicted: only their state is kept, and they are read again when they are next.
 * Their tasks may be gone by then, so other subqueues do not wait for that read.
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import { prefixRange } from "../../../store/range.ts";
import { subqueueRange } from "../../../task/keys/limit-keys.ts";
import { readyOrder } from "../../../task/keys/ready-keys.ts";
import { SubqueueChoice, type SubqueueChoiceDeps } from "../arbiter/subqueue-choice.ts";
import { PickedEntries } from "../picked-entries.ts";
import { type FeedDeps, ReadyFeed } from "../ready-feed.ts";
import { BlockedSubqueues } from "./blocked-subqueues.ts";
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
/** At least this many of them may be ready, even if all others are blocked. */
const READY_MIN = 1_000;
/** Most evicted subqueues that are read at the same time. */
const RELOADING_MAX = 64;
const LOADING: SubqueueState = { name: "loading" };

/** Dependencies of the subqueues of one queue. */
export interface SubqueuesDeps extends FeedDeps, SubqueueChoiceDeps {
  readonly clock: Clock;
  readonly permits: PermitView;
}

/** The subqueues of one queue. */
export class SubqueueTable {
  /** Each subqueue is in one of these two, under the prefix of its tasks' keys. */
  readonly cached: Map<string, CachedSubqueue> = new Map();
  readonly evicted: Map<string, Subqueue> = new Map();
  /** And in one of these three indexes. */
  readonly plain: SubqueueIndex<CachedSubqueue>;
  readonly keyed: SubqueueIndex<CachedSubqueue>;
  readonly evictedIndex: SubqueueIndex<Subqueue>;
  readonly indexes: readonly SubqueueIndex<Subqueue>[];
  /** Kept here, because a subqueue is removed with its cache when its last task is picked. */
  readonly picked: PickedEntries = new PickedEntries();
  readonly roundRobin: RoundRobin;
  readonly choice: SubqueueChoice;
  readonly waits: LoadWaits;
  readonly loader: SubqueueLoader;
  readonly #deps: SubqueuesDeps;
  /** The {@link Subqueue.age} of all keyed subqueues. */
  readonly #ages = new OrderedMap<true>();

  constructor(deps: SubqueuesDeps) {
    this.#deps = deps;
    const createIndex = <Item extends Subqueue>(rival?: () => SubqueueIndex<CachedSubqueue>) => {
      const blocked = new BlockedSubqueues<Item>(deps.clock, (due = []) => {
        // Otherwise the index whose timer fires first would get every start of a shared rate.
        if (rival) for (const semaphore of due) rival().blocked.unblock(semaphore);
        this.reconsider();
        deps.changed();
      });
      return new SubqueueIndex(blocked);
    };
    this.plain = createIndex(() => this.keyed);
    this.keyed = createIndex(() => this.plain);
    this.evictedIndex = createIndex();
    this.indexes = [this.plain, this.keyed, this.evictedIndex];
    this.roundRobin = new RoundRobin(deps.runtime, (limit) => deps.permits.numberOf(limit));
    this.choice = new SubqueueChoice(deps);
    this.waits = new LoadWaits(deps.clock, deps.arbiter);
    const { waits, cached, keyed } = this;
    this.loader = new SubqueueLoader({ ...deps, waits, cached, keyed, loaded: this.#loaded });
  }

  /** Forgets which tasks are next. */
  reconsider(): void {
    this.plain.next = undefined;
    this.keyed.next = undefined;
  }

  indexOf({ isKeyed }: CachedSubqueue): SubqueueIndex<CachedSubqueue> {
    return isKeyed ? this.keyed : this.plain;
  }

  /**
   * The position of a subqueue: that of its first task, unless a budget or round-robin moves it.
   */
  positionOf(subqueue: CachedSubqueue): string {
    const { head, headOrder = "" } = subqueue.feed.window;
    const rank = head && subqueue.isKeyed ? this.#deps.permits.rankOf(head) : undefined;
    return rank === undefined ? sortKeyOf(headOrder, subqueue) : `${rank}${subqueue.tieBreak}`;
  }

  /**
   * The position by age of the oldest keyed task of a priority, even if its subqueue is blocked.
   */
  oldestIn(level: string): string | undefined {
    const [first] = this.#ages.within(prefixRange(level));
    return first?.[0];
  }

  /** Adds the subqueue of a task, still without the task; `undefined` if the task is damaged. */
  add(task: ReadyEntry | undefined): CachedSubqueue | undefined {
    const name = task && this.roundRobin.begin(subqueueRange(task.key).start, limitsNeeded(task));
    if (!name) return undefined;
    const subqueue = this.#cache({ ...name, state: LOADING, age: undefined });
    // An unknown subqueue was empty, unless it has yet to be listed.
    if (!this.loader.isListing) subqueue.feed.window.extend(subqueue.feed.window.range.end);
    return subqueue;
  }

  /** Replaces a subqueue with one that has an empty cache. */
  clear(subqueue: CachedSubqueue): CachedSubqueue {
    this.#remove(subqueue);
    return this.#cache(subqueue);
  }

  /** Gives a subqueue its state after a change of its tasks: `ready`, `loading` or `removed`. */
  update(subqueue: CachedSubqueue): void {
    const { head, complete } = subqueue.feed.window;
    if (subqueue.isKeyed) this.#setAge(subqueue, head && readyOrder(head.key));
    if (!head && complete) {
      this.#remove(subqueue);
      this.roundRobin.end(subqueue);
      return;
    }
    this.choice.forget(subqueue);
    if (!head) this.loader.reset(subqueue);
    if (subqueue.feed.isLow && !subqueue.keysOnly) this.loader.want(subqueue);
    if (!head) {
      this.indexOf(subqueue).move(subqueue, LOADING);
      // If its cached tasks were all skipped, no take will ask for the next ones.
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
   * Blocks a subqueue until its semaphore may have a permit again, at the latest `until` this time.
   */
  block(
    subqueue: CachedSubqueue,
    { semaphore, until }: { semaphore: string; until: number },
  ): void {
    subqueue.wasBlocked = true;
    subqueue.lacked = semaphore;
    const position = this.positionOf(subqueue);
    const state: SubqueueState = { name: "blocked", position, semaphore };
    const evicts = subqueue.isKeyed && this.cached.size > CACHED_MAX;
    if (evicts) this.#evict(subqueue, state);
    else this.indexOf(subqueue).move(subqueue, state);
    (evicts ? this.evictedIndex : this.indexOf(subqueue)).blocked.wakeAt(semaphore, until);
  }

  /** Whether the subqueue of a task is evicted. If so, the task may move it forward. */
  noteIfEvicted(key: string): boolean {
    const subqueue = this.evicted.get(subqueueRange(key).start);
    if (!subqueue) return false;
    const order = readyOrder(key);
    if (subqueue.age === undefined || order < subqueue.age) this.#setAge(subqueue, order);
    const { state } = subqueue;
    const position = sortKeyOf(order, subqueue);
    if (state.position === undefined || state.position <= position) return true;
    const { blocked } = this.evictedIndex;
    const wasUnblocked = state.name === "blocked" && !blocked.waitsFor(state.semaphore);
    this.evictedIndex.move(subqueue, { ...state, position });
    if (wasUnblocked) blocked.unblock(state.semaphore);
    return true;
  }

  /** Reads the evicted subqueues before position `next`, and more if the cache is half empty. */
  reloadBefore(next: string | undefined): void {
    while (this.keyed.reloading < RELOADING_MAX) {
      const first = this.evictedIndex.first;
      if (first?.state.position === undefined) return;
      const isNext = next === undefined || first.state.position < next;
      if (!isNext && this.cached.size >= CACHED_MAX / 2) return;
      this.evictedIndex.move(first, { name: "removed" });
      this.evicted.delete(first.key);
      const subqueue = this.#cache(first);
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

  #cache({ key, tieBreak, rotation, isKeyed, age }: Subqueue): CachedSubqueue {
    const { store, knows } = this.#deps;
    const changed = () => this.#loaded(subqueue, []);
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
    this.loader.reset(subqueue);
    this.waits.end(subqueue);
  }

  /** Other workers have taken the tasks that are `gone`, and the events are still under way. */
  readonly #loaded = (subqueue: CachedSubqueue, gone: readonly ReadyEntry[]): void => {
    for (const task of gone) this.roundRobin.had(subqueue, limitsNeeded(task));
    this.waits.end(subqueue);
    if (subqueue.state.name !== "removed") this.update(subqueue);
    this.#deps.changed();
  };

  #setAge(subqueue: Subqueue, order: string | undefined): void {
    const age = order === undefined ? undefined : `${order}${subqueue.tieBreak}`;
    if (age === subqueue.age) return;
    if (subqueue.age !== undefined) this.#ages.delete(subqueue.age);
    if (age !== undefined) this.#ages.set(age, true);
    subqueue.age = age;
  }
}
