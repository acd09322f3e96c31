/**
 * Reads the first waiting tasks of shards (partitions of a queue) that other workers own.
 * `helping.ts` makes such a search regularly, to find tasks that their owners leave waiting.
 *
 * A search begins with one read across all shards, and narrows down only where it must: from all
 * queues to one queue, and from there to one shard.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { remember } from "../../../base/collections/remember.ts";
import type { Clock } from "../../../base/time/clock.ts";
import { withOwnValue } from "../../../store/entry.ts";
import { inRange, type KeyRange } from "../../../store/range.ts";
import type { Entry, RangeOptions, Store } from "../../../store/store.ts";
import { headIn, type ShardHead } from "../shard-follower.ts";
import type { Share } from "./shares.ts";

/** The most entries in a read, by what it spans. */
const READ_MAX = { queues: 8, shards: 32, oneShard: 8 };
const PAGES_MAX = 256;
/** A slower read may have visited many keys of other queues that lie between the wanted ones. */
const SLOW_MS = 50;
/** How long each read covers only one queue, after slow searches. */
const PER_QUEUE_MS = 60_000;

/** A shard with tasks of other workers. */
export interface ShardToRead extends KeyRange {
  readonly queue: string;
  readonly shard: number;
  /** The share of the shard's tasks that this worker owns itself, if any. */
  readonly ownShare?: Share | undefined;
}

/** A shard, and what a search has read of it. */
export interface SearchedShard extends ShardHead {
  readonly shard: ShardToRead;
}

/**
 * Searches many shards with few reads. Usually a single read shows that all are empty.
 *
 * Two kinds of reads fetch only keys. One is a read that spans queues, because it also returns
 * tasks of unwanted queues in between. The other is the read of a range that had the same tasks
 * twice in a row, because their values are cached.
 *
 * On etcd, a read costs all keys of its range, including those of queues that are not the worker's.
 * So after two slow searches in a row, each read covers only one queue for a while.
 */
export class ShardSearch {
  /** How long the last read has lasted. */
  readMs = 0;
  readonly #store: Store;
  readonly #clock: Clock;
  /**
   * By the start of its range, the last page of each read that found tasks. `isUnchanged`: the page
   * before it had the same tasks.
   */
  readonly #lastPages = new Map<string, { entries: readonly Entry[]; isUnchanged: boolean }>();
  /** The longest read of the current search. */
  #slowestMs = 0;
  #wasSlowAcrossQueues = false;
  #perQueueUntil = Number.NEGATIVE_INFINITY;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  async heads(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    if (shards.length === 0) return [];
    const sorted = shards.toSorted((one, other) => (one.start < other.start ? -1 : 1));
    const isPerQueue = this.#clock.monotonic() < this.#perQueueUntil;
    this.#slowestMs = 0;
    const found = await this.#readGroups(isPerQueue ? byQueue(sorted) : [sorted]);
    const now = this.#clock.monotonic();
    const isSlow = this.#slowestMs > SLOW_MS;
    // Reading queue by queue ends early if it turns out to be slow as well.
    if (isSlow && isPerQueue) this.#perQueueUntil = now;
    else if (isSlow && this.#wasSlowAcrossQueues) this.#perQueueUntil = now + PER_QUEUE_MS;
    this.#wasSlowAcrossQueues = isSlow && !isPerQueue;
    return found;
  }

  /**
   * Reads only the tasks whose keys sort before `order` (a priority and an age), which is cheap
   * even in a long backlog.
   */
  async upTo(shard: ShardToRead, order: string): Promise<SearchedShard> {
    const range = { start: shard.start, end: `${shard.start}${order}` };
    return { shard, ...(await this.#readCachedPage(range, READ_MAX.oneShard)) };
  }

  /** Reads each group of adjacent shards, beginning with one read for the whole group. */
  async #readGroups(groups: readonly (readonly ShardToRead[])[]): Promise<SearchedShard[]> {
    const heads = await mapConcurrent(groups, (shards) => {
      const isOneQueue = shards[0]?.queue === shards.at(-1)?.queue;
      return isOneQueue ? this.#readWithinQueue(shards) : this.#readAcrossQueues(shards);
    });
    return heads.flat();
  }

  /**
   * Reads the keys of several queues at once, to find the empty shards. The shards that have tasks,
   * and those that the page does not reach, are then read queue by queue.
   */
  async #readAcrossQueues(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    const page = await this.#readTimedPage(spanOf(shards), {
      limit: READ_MAX.queues,
      keysOnly: true,
    });
    const reached = headsIn(page, shards);
    const empty = reached.filter(({ entries }) => entries.length === 0);
    const filled = reached.filter(({ entries }) => entries.length > 0).map(({ shard }) => shard);
    const unreached = shards.slice(reached.length);
    const isFullOfOtherQueues = filled.length === 0 && unreached.length > 0;
    const groups = isFullOfOtherQueues ? [unreached] : byQueue([...filled, ...unreached]);
    return [...empty, ...(await this.#readGroups(groups))];
  }

  /** Reads shards of one queue at once. Those that the page does not reach are read one by one. */
  async #readWithinQueue(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    const limit = shards.length === 1 ? READ_MAX.oneShard : READ_MAX.shards;
    const found = headsIn(await this.#readCachedPage(spanOf(shards), limit), shards);
    const unreached = shards.slice(found.length);
    if (unreached.length === 0) return found;
    const isFullOfOtherShards = found.every(({ entries }) => entries.length === 0);
    const groups = isFullOfOtherShards ? [unreached] : unreached.map((shard) => [shard]);
    return [...found, ...(await this.#readGroups(groups))];
  }

  /** Reads a range with its values. If it rarely changes, checks its keys against the cache. */
  async #readCachedPage(range: KeyRange, limit: number): Promise<ShardHead> {
    const last = this.#lastPages.get(range.start);
    if (last?.isUnchanged) {
      const keys = await this.#readTimedPage(range, { limit, keysOnly: true });
      if (areSame(keys.entries, last.entries)) return { ...keys, entries: last.entries };
    }
    const head = await this.#readTimedPage(range, { limit });
    const entries = head.entries.map(withOwnValue);
    const isUnchanged = last !== undefined && areSame(entries, last.entries);
    if (entries.length === 0) this.#lastPages.delete(range.start);
    else remember(this.#lastPages, range.start, { entries, isUnchanged }, PAGES_MAX);
    return head;
  }

  async #readTimedPage(range: KeyRange, options: RangeOptions): Promise<ShardHead> {
    const startedAt = this.#clock.monotonic();
    const page = await this.#store.range(range, options);
    this.readMs = this.#clock.monotonic() - startedAt;
    this.#slowestMs = Math.max(this.#slowestMs, this.readMs);
    return headIn(page, range);
  }
}

function spanOf(shards: readonly ShardToRead[]): KeyRange {
  return { start: shards[0]?.start ?? "", end: shards.at(-1)?.end ?? "" };
}

/** Splits a page that spans several shards into the heads of the shards that it reaches. */
function headsIn(page: ShardHead, shards: readonly ShardToRead[]): SearchedShard[] {
  return shards
    .filter(({ start }) => start < page.horizon)
    .map((shard) => ({
      shard,
      entries: page.entries.filter(({ key }) => inRange(shard, key)),
      horizon: inRange(shard, page.horizon) ? page.horizon : shard.end,
      revision: page.revision,
    }));
}

function areSame(entries: readonly Entry[], others: readonly Entry[]): boolean {
  const isAt = ({ key, modRevision }: Entry, index: number) =>
    key === others[index]?.key && modRevision === others[index].modRevision;
  return entries.length === others.length && entries.every(isAt);
}

function byQueue(shards: readonly ShardToRead[]): (readonly ShardToRead[])[] {
  return [...Map.groupBy(shards, ({ queue }) => queue).values()];
}
