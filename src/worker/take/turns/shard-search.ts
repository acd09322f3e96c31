import { inLanes } from "../../../base/async/lanes.ts";
import { groupBy } from "../../../base/collections/group-by.ts";
import type { Clock } from "../../../base/time/clock.ts";
import { afterKey, inRange, type KeyRange } from "../../../store/range.ts";
import type { Store } from "../../../store/store.ts";
import type { ShardHead } from "../shard-follower.ts";
import type { Share } from "./shares.ts";

/** Most tasks in a read of several shards, and of one. */
const READ_MAX = { several: 32, one: 8 };
/** A slower read may have passed many keys of other queues in between. */
const SLOW_MS = 50;
/** How long reads cover only one queue each after that. */
const NEAR_MS = 60_000;

/** A shard with tasks of other workers. */
export interface ShardToRead extends KeyRange {
  readonly queue: string;
  readonly shard: number;
  /** The share that this worker owns. */
  readonly except?: Share | undefined;
}

/** A shard, and what a search has read of it. */
export interface SearchedShard extends ShardHead {
  readonly shard: ShardToRead;
}

/**
 * Reads the heads of shards. One read covers as many shards as contain little, so a single read
 * shows that nothing waits, however many shards there are.
 *
 * On etcd, a read costs all keys of its range, including those of queues that are not the worker's.
 * So after two slow searches in a row, each read covers only one queue for a while, if that helps.
 */
export class ShardSearch {
  /** How long the last read has lasted. */
  readMs = 0;
  readonly #store: Store;
  readonly #clock: Clock;
  #wasSlow = false;
  #nearUntil = Number.NEGATIVE_INFINITY;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Reads the first tasks of each shard. */
  async heads(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    if (shards.length === 0) return [];
    const sorted = shards.toSorted((one, other) => (one.start < other.start ? -1 : 1));
    const startedAt = this.#clock.monotonic();
    const isNear = startedAt < this.#nearUntil;
    const found = await this.#readEach(isNear ? byQueue(sorted) : [sorted]);
    const now = this.#clock.monotonic();
    const isSlow = now - startedAt > SLOW_MS;
    if (isSlow && isNear) this.#nearUntil = now;
    else if (isSlow && this.#wasSlow) this.#nearUntil = now + NEAR_MS;
    this.#wasSlow = isSlow && !isNear;
    return found;
  }

  /** Reads only the tasks before a position in taking order, which is cheap in a long backlog. */
  async before(shard: ShardToRead, order: string): Promise<SearchedShard> {
    const range = { start: shard.start, end: `${shard.start}${order}` };
    return { shard, ...(await this.#read(range, READ_MAX.one)) };
  }

  async #readEach(groups: readonly (readonly ShardToRead[])[]): Promise<SearchedShard[]> {
    return (await inLanes(groups, (group) => this.#readTogether(group))).flat();
  }

  /** The shards that one read does not reach are read queue by queue, and then one by one. */
  async #readTogether(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    const [first, last] = [shards[0], shards.at(-1)] as [ShardToRead, ShardToRead];
    const limit = first === last ? READ_MAX.one : READ_MAX.several;
    const page = await this.#read({ start: first.start, end: last.end }, limit);
    const found = shards
      .filter(({ start }) => start < page.horizon)
      .map((shard) => ({
        shard,
        entries: page.entries.filter(({ key }) => inRange(shard, key)),
        horizon: inRange(shard, page.horizon) ? page.horizon : shard.end,
        revision: page.revision,
      }));
    const rest = shards.slice(found.length);
    if (rest.length === 0) return found;
    let groups = first.queue === last.queue ? rest.map((shard) => [shard]) : byQueue(rest);
    // The page was filled by a queue in between.
    if (found.every(({ entries }) => entries.length === 0)) groups = [rest];
    return [...found, ...(await this.#readEach(groups))];
  }

  async #read(range: KeyRange, limit: number): Promise<ShardHead> {
    const startedAt = this.#clock.monotonic();
    const { entries, more, revision } = await this.#store.range(range, { limit });
    this.readMs = this.#clock.monotonic() - startedAt;
    const last = entries.at(-1);
    return { entries, revision, horizon: more && last ? afterKey(last.key) : range.end };
  }
}

function byQueue(shards: readonly ShardToRead[]): (readonly ShardToRead[])[] {
  return [...groupBy(shards, ({ queue }) => queue).values()];
}
