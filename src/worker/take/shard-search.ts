import type { Runtime } from "../../base/async/loop.ts";
import { isTooLate, type ReadyEntry } from "../../broker/moves/take.ts";
import { afterKey, inRange, type KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { readReady } from "./read-ready.ts";
import { isInShare, type Share } from "./shares.ts";

const READ_MAX = 256;
/** A slower read has passed many keys, perhaps those of other queues in between. */
const SLOW_MS = 50;
/** How long reads cover only one queue each after that. */
const NEAR_MS = 60_000;

/** A shard to read. */
export interface ShardToRead extends KeyRange {
  readonly queue: string;
  /** The share to omit. */
  readonly except?: Share | undefined;
}

/** Context of a {@link ShardSearch}. */
export interface SearchDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  /** Whether this worker can run tasks of that kind. */
  knows(entry: ReadyEntry): boolean;
}

/** A shard that was read, and those of its tasks that the worker can run, in taking order. */
export interface SearchedShard {
  readonly prefix: string;
  readonly queue: string;
  readonly entries: readonly ReadyEntry[];
}

/**
 * Reads the heads of shards. One read covers as many shards as contain little, so a single read
 * shows that nothing waits, however many shards there are.
 *
 * On etcd, a read costs all keys of its range, including those of queues that are not the worker's.
 * So after a slow read, each one covers only the shards of one queue for a while.
 *
 * Tasks that the worker cannot run are skipped. If a shard has more of them than one read shows,
 * the next search continues behind them.
 */
export class ShardSearch {
  readonly #deps: SearchDeps;
  /** Where to continue, by the prefix of the shard. */
  readonly #from = new Map<string, string>();
  #nearUntil = 0;

  constructor(deps: SearchDeps) {
    this.#deps = deps;
  }

  /** Reads shards one after the other, in the order of their keys, until the caller stops. */
  async *through(shards: readonly ShardToRead[]): AsyncGenerator<SearchedShard, void> {
    const inOrder = (one: KeyRange, other: KeyRange) => (one.start < other.start ? -1 : 1);
    for (let left = shards.toSorted(inOrder); left.length > 0; ) {
      const [first, ...rest] = left as [ShardToRead, ...ShardToRead[]];
      const { entries, end } = await this.#read(first, left);
      const isWhole = (range: KeyRange) => range.end <= end;
      const found = this.#runnable(first, entries);
      if (isWhole(first) || found.entries.length > 0) {
        this.#from.delete(first.start);
        yield found;
      } else this.#from.set(first.start, end);
      for (const range of rest.filter(isWhole)) yield this.#runnable(range, entries);
      left = rest.filter((range) => !isWhole(range));
    }
  }

  /**
   * Reads from a shard on, across as many shards as is cheap. Also returns the end of what was
   * read.
   */
  async #read(
    first: ShardToRead,
    left: readonly ShardToRead[],
  ): Promise<{ readonly entries: readonly Entry[]; readonly end: string }> {
    const { store, runtime } = this.#deps;
    const startedAt = runtime.clock.monotonic();
    const near =
      startedAt < this.#nearUntil ? left.filter(({ queue }) => queue === first.queue) : left;
    const end = (near.at(-1) as ShardToRead).end;
    const start = this.#from.get(first.start) ?? first.start;
    const { entries, more } = await store.range({ start, end }, { limit: READ_MAX });
    const now = runtime.clock.monotonic();
    if (now - startedAt > SLOW_MS) this.#nearUntil = now + NEAR_MS;
    const last = entries.at(-1);
    return { entries, end: more && last ? afterKey(last.key) : end };
  }

  #runnable(range: ShardToRead, entries: readonly Entry[]): SearchedShard {
    const { queue, start: prefix, except } = range;
    const now = this.#deps.runtime.clock.now();
    const runnable = entries.flatMap((entry) => {
      const ready = inRange(range, entry.key) ? readReady(entry) : undefined;
      if (!ready || !this.#deps.knows(ready) || isTooLate(ready, now)) return [];
      return except && isInShare(except, ready.record.id) ? [] : [ready];
    });
    return { queue, prefix, entries: runnable };
  }
}
