/**
 * Reads the tasks of subqueues: more of a subqueue whose cache runs low, and the values of a
 * subqueue of which only the keys were listed (`keys-only.ts`), shortly before it is next.
 *
 * Subqueues that are served one after the other are far apart in the store, so each costs a read.
 * That would slow down a worker that drains many short subqueues. Once it is so fast that it will
 * soon need all of them, it reads each together with its neighbours in the store.
 *
 * While subqueues are being listed, new ones keep passing those that were read ahead. Reads then
 * say nothing about the worker's speed, so its takes are counted instead.
 */
import { type Clock, nextTurn } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Store } from "../../../store/store.ts";
import { ALL_ORDERS } from "./blocked-subqueues.ts";
import { isKeysOnly, mayHavePermits, readValues } from "./keys-only.ts";
import type { LoadWaits } from "./load-waits.ts";
import type { PermitView } from "./permit-view.ts";
import type { CachedSubqueue } from "./subqueue.ts";
import type { SubqueueIndex } from "./subqueue-index.ts";

/** Most tasks cached per subqueue. */
const CAPACITY_MAX = 512;
/** Number of subqueues that are read before they are next. */
const SUBQUEUES_AHEAD = 128;
/** Most subqueues checked to find them. */
const CHECKED_MAX = 4 * SUBQUEUES_AHEAD;
/** A worker is fast if it needs this share of the subqueues in one period, and at least so many. */
const FAST_SHARE = 0.05;
const FAST_SUBQUEUES_MIN = 4 * SUBQUEUES_AHEAD;
const PERIOD_MS = 3_000;

interface SubqueueLoaderDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly permits: PermitView;
  readonly waits: LoadWaits;
  readonly cached: ReadonlyMap<string, CachedSubqueue>;
  readonly keyed: SubqueueIndex<CachedSubqueue>;
  /** Called after the values of a subqueue were read, with the tasks that were no longer stored. */
  loaded(subqueue: CachedSubqueue, gone: readonly ReadyEntry[]): void;
}

/** The reads of one queue's subqueues. */
export class SubqueueLoader {
  /** Whether all subqueues are being listed, so that some may be unknown. */
  isListing = false;
  readonly #deps: SubqueueLoaderDeps;
  readonly #wanted = new Set<CachedSubqueue>();
  #keysOnlyCount = 0;
  #takes = 0;
  #period = { until: 0, subqueues: 0 };

  constructor(deps: SubqueueLoaderDeps) {
    this.#deps = deps;
  }

  /** Notes that only the keys of a new subqueue were read; see `SubqueueHead.neighbours`. */
  setKeysOnly(subqueue: CachedSubqueue, neighbours: readonly string[] | undefined): void {
    subqueue.keysOnly = { neighbours, isReading: false };
    this.#keysOnlyCount += 1;
  }

  /** Notes that a subqueue needs none of the reads that were planned for it. */
  reset(subqueue: CachedSubqueue): void {
    if (subqueue.keysOnly) this.#keysOnlyCount -= 1;
    subqueue.keysOnly = undefined;
    this.#wanted.delete(subqueue);
  }

  /** Adds a subqueue to the next {@link read}. Returns false if that is done or not needed. */
  want(subqueue: CachedSubqueue): boolean {
    if (this.#wanted.has(subqueue) || subqueue.keysOnly?.isReading) return false;
    if (subqueue.state.name === "removed") return false;
    this.#wanted.add(subqueue);
    return true;
  }

  /** Wants the values of the first keyed subqueues that could start a task. */
  readAhead(): void {
    if (this.#keysOnlyCount === 0) return;
    this.#wantFirst(this.#deps.keyed.ready.within(ALL_ORDERS));
    this.#wantFirst(this.#deps.keyed.blocked.upcoming());
  }

  #wantFirst(subqueues: Iterable<readonly [position: string, subqueue: CachedSubqueue]>): void {
    let found = 0;
    let checked = 0;
    for (const [, subqueue] of subqueues) {
      const { head } = subqueue.feed.window;
      const isNeeded = subqueue.keysOnly && head && mayHavePermits(head, this.#deps.permits);
      if (isNeeded) this.want(subqueue);
      if (isNeeded || !subqueue.keysOnly) found += 1;
      checked += 1;
      if (found === SUBQUEUES_AHEAD || checked === CHECKED_MAX) return;
    }
  }

  /** Reads the wanted subqueues. If a read fails, all its subqueues are wanted again. */
  read(): Promise<void>[] {
    const wanted = [...this.#wanted];
    this.#wanted.clear();
    const reads: Promise<void>[] = [];
    let pause = Promise.resolve();
    for (const subqueue of wanted) {
      this.#deps.waits.readBegins(subqueue);
      if (!subqueue.keysOnly) reads.push(this.#refill(subqueue));
      else if (!subqueue.keysOnly.isReading) {
        const subqueues = this.#readWith(subqueue);
        // Reads of the embedded store block this thread, so other work runs before a long one.
        if (subqueues.length > 1) pause = pause.then(() => nextTurn(this.#deps.clock));
        reads.push(this.#loadValues(subqueues, pause));
      }
    }
    return reads;
  }

  /** Notes that this worker takes a task from a keyed subqueue. */
  noteTake(): void {
    if (this.isListing) this.#count(1);
    this.#takes += 1;
    if (this.#takes % (SUBQUEUES_AHEAD / 4) === 0) this.readAhead();
  }

  /** Counts needed subqueues, and returns their number in this period. */
  #count(subqueues: number): number {
    const now = this.#deps.clock.monotonic();
    if (now >= this.#period.until) this.#period = { until: now + PERIOD_MS, subqueues: 0 };
    this.#period.subqueues += subqueues;
    return this.#period.subqueues;
  }

  /** Returns the subqueues that are read together with a needed one, in key order. */
  #readWith(subqueue: CachedSubqueue): readonly CachedSubqueue[] {
    const needed = this.#count(this.isListing ? 0 : 1);
    const isFast = needed > Math.max(FAST_SUBQUEUES_MIN, FAST_SHARE * this.#keysOnlyCount);
    const neighbours = subqueue.keysOnly?.neighbours;
    if (!isFast || !neighbours) return [subqueue];
    return neighbours
      .flatMap((key) => this.#deps.cached.get(key) ?? [])
      .filter(({ keysOnly }) => keysOnly && !keysOnly.isReading);
  }

  async #refill(subqueue: CachedSubqueue): Promise<void> {
    subqueue.feed.window.grow(Math.min(CAPACITY_MAX, 2 * subqueue.feed.window.capacity));
    try {
      await subqueue.feed.refill();
    } catch (error) {
      this.want(subqueue);
      throw error;
    }
  }

  /** This only replaces or removes tasks that are still cached, so it cannot undo an event. */
  async #loadValues(subqueues: readonly CachedSubqueue[], pause: Promise<void>): Promise<void> {
    for (const { keysOnly } of subqueues) if (keysOnly) keysOnly.isReading = true;
    try {
      await pause;
      const stored = await readValues(this.#deps.store, subqueues.flatMap(withoutValues));
      for (const subqueue of subqueues) {
        // It may have been emptied or removed during the read.
        if (!subqueue.keysOnly) continue;
        const gone: ReadyEntry[] = [];
        for (const task of withoutValues(subqueue)) {
          subqueue.feed.window.remove(task.key, task.modRevision + 1);
          const entry = stored.get(task.key);
          if (entry) subqueue.feed.insert(entry);
          else gone.push(task);
        }
        this.reset(subqueue);
        this.#deps.loaded(subqueue, gone);
      }
    } finally {
      for (const subqueue of subqueues) {
        if (!subqueue.keysOnly) continue;
        subqueue.keysOnly.isReading = false;
        this.want(subqueue);
      }
    }
  }
}

function withoutValues({ feed }: CachedSubqueue): ReadyEntry[] {
  return feed.window.entries.filter(isKeysOnly);
}
