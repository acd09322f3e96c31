/**
 * Reads tasks into the caches of subqueues (the waiting tasks with the same limits and keys).
 * Callers mark a subqueue with `want`, and `read` starts the reads. There are two kinds:
 *
 * - a refill, when a subqueue's cache runs low;
 * - the values of a subqueue of which only the store keys were read when the worker listed all
 *   subqueues (`keys-only.ts`). They are read shortly before the subqueue is next.
 *
 * Subqueues that are served one after the other are far apart in the store, so each costs a read.
 * That would slow down a worker that drains many short subqueues. Once the worker is so *fast* that
 * it will soon need all of them, it reads each together with its neighbours in the store.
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
/** The most subqueues that are checked to find those to read ahead. */
const CHECKED_MAX = 4 * SUBQUEUES_AHEAD;
/**
 * A worker is fast if, in one period, it needs more than this share of the keys-only subqueues, and
 * more than {@link FAST_SUBQUEUES_MIN}.
 */
const FAST_SHARE = 0.05;
const FAST_SUBQUEUES_MIN = 4 * SUBQUEUES_AHEAD;
const PERIOD_MS = 3_000;

interface SubqueueLoaderDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly permits: PermitView;
  /** Makes other tasks wait for a subqueue whose read is under way. */
  readonly waits: LoadWaits;
  /** By the prefix of their store keys. */
  readonly cached: ReadonlyMap<string, CachedSubqueue>;
  /** The subqueues that are served round-robin by their limit keys, in order. */
  readonly keyed: SubqueueIndex<CachedSubqueue>;
  /** Called after the values of a subqueue were read, with the tasks that were no longer stored. */
  onLoaded(subqueue: CachedSubqueue, gone: readonly ReadyEntry[]): void;
}

/** The reads of one queue's subqueues. */
export class SubqueueLoader {
  /** Whether all subqueues are being listed, so that some may be unknown. */
  isListing = false;
  readonly #deps: SubqueueLoaderDeps;
  readonly #wanted = new Set<CachedSubqueue>();
  #keysOnlyCount = 0;
  #takes = 0;
  /** The current period of the speed measurement, and the subqueues that were needed in it. */
  #period = { until: 0, subqueues: 0 };

  constructor(deps: SubqueueLoaderDeps) {
    this.#deps = deps;
  }

  /**
   * Marks a new subqueue as keys-only. `neighbours` are the prefixes of the subqueues on its page,
   * if their values can be read together.
   */
  setKeysOnly(subqueue: CachedSubqueue, neighbours: readonly string[] | undefined): void {
    subqueue.keysOnly = { neighbours, isReading: false };
    this.#keysOnlyCount += 1;
  }

  /** Cancels the planned reads of a subqueue, which is then no longer keys-only. */
  cancelReads(subqueue: CachedSubqueue): void {
    if (subqueue.keysOnly) this.#keysOnlyCount -= 1;
    subqueue.keysOnly = undefined;
    this.#wanted.delete(subqueue);
  }

  /**
   * Adds a subqueue to the next {@link read}. Returns false if it is wanted already, its values are
   * being read, or it was removed.
   */
  want(subqueue: CachedSubqueue): boolean {
    if (this.#wanted.has(subqueue) || subqueue.keysOnly?.isReading) return false;
    if (subqueue.state.name === "removed") return false;
    this.#wanted.add(subqueue);
    return true;
  }

  /** Marks the keys-only subqueues that will soon be next, and could start a task, as wanted. */
  readAhead(): void {
    if (this.#keysOnlyCount === 0) return;
    this.#wantFirst(this.#deps.keyed.ready.within(ALL_ORDERS));
    this.#wantFirst(this.#deps.keyed.blocked.upcoming());
  }

  #wantFirst(subqueues: Iterable<readonly [position: string, subqueue: CachedSubqueue]>): void {
    let stocked = 0;
    let checked = 0;
    for (const [, subqueue] of subqueues) {
      const { head } = subqueue.feed.window;
      const isNeeded = subqueue.keysOnly && head && mayHavePermits(head, this.#deps.permits);
      if (isNeeded) this.want(subqueue);
      // The aim is a stock of subqueues with values, so those that have them count too.
      if (isNeeded || !subqueue.keysOnly) stocked += 1;
      checked += 1;
      if (stocked === SUBQUEUES_AHEAD || checked === CHECKED_MAX) return;
    }
  }

  /** Reads the wanted subqueues. If a read fails, all its subqueues are wanted again. */
  read(): Promise<void>[] {
    const wanted = [...this.#wanted];
    this.#wanted.clear();
    const reads: Promise<void>[] = [];
    let pause = Promise.resolve();
    for (const subqueue of wanted) {
      this.#deps.waits.setDeadline(subqueue);
      if (!subqueue.keysOnly) reads.push(this.#refill(subqueue));
      else if (!subqueue.keysOnly.isReading) {
        const subqueues = this.#subqueuesToReadWith(subqueue);
        // Reads of the embedded store block this thread, so other work runs before a long one.
        if (subqueues.length > 1) pause = pause.then(() => nextTurn(this.#deps.clock));
        reads.push(this.#loadValues(subqueues, pause));
      }
    }
    return reads;
  }

  /** Notes that this worker takes a task from a keyed subqueue, and reads ahead now and then. */
  noteTake(): void {
    if (this.isListing) this.#countNeeded(1);
    this.#takes += 1;
    if (this.#takes % (SUBQUEUES_AHEAD / 4) === 0) this.readAhead();
  }

  /**
   * Measures the worker's speed: adds to the subqueues that it has needed in this period, and
   * returns their number. Normally each read of values counts as one. During a listing each take
   * does instead, because newly listed subqueues overtake those that were read ahead, so there are
   * more reads than the worker needs.
   */
  #countNeeded(subqueues: number): number {
    const now = this.#deps.clock.monotonic();
    if (now >= this.#period.until) this.#period = { until: now + PERIOD_MS, subqueues: 0 };
    this.#period.subqueues += subqueues;
    return this.#period.subqueues;
  }

  /** The subqueues to read when this one is needed: itself, or for a fast worker its whole page. */
  #subqueuesToReadWith(subqueue: CachedSubqueue): readonly CachedSubqueue[] {
    const needed = this.#countNeeded(this.isListing ? 0 : 1);
    const isFast = needed > Math.max(FAST_SUBQUEUES_MIN, FAST_SHARE * this.#keysOnlyCount);
    const neighbours = subqueue.keysOnly?.neighbours;
    if (!isFast || !neighbours) return [subqueue];
    return neighbours
      .flatMap((key) => this.#deps.cached.get(key) ?? [])
      .filter(({ keysOnly }) => keysOnly && !keysOnly.isReading);
  }

  /** Doubles the capacity of a subqueue's cache, and fills it. */
  async #refill(subqueue: CachedSubqueue): Promise<void> {
    subqueue.feed.window.grow(Math.min(CAPACITY_MAX, 2 * subqueue.feed.window.capacity));
    try {
      await subqueue.feed.refill();
    } catch (error) {
      this.want(subqueue);
      throw error;
    }
  }

  /**
   * Replaces the keys-only entries of these subqueues with the real tasks, once `pause` resolves.
   * It touches only entries that are still cached after the read, so it cannot bring back a task
   * whose deletion the watch has reported meanwhile.
   */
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
          // `remove` drops only an entry that is older than the given revision.
          subqueue.feed.window.remove(task.key, task.modRevision + 1);
          const entry = stored.get(task.key);
          if (entry) subqueue.feed.insert(entry);
          else gone.push(task);
        }
        this.cancelReads(subqueue);
        this.#deps.onLoaded(subqueue, gone);
      }
    } finally {
      // Subqueues are still keys-only here only if the read has failed.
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
