/**
 * Maps over many items concurrently, where each item reads tasks from the store, while keeping the
 * memory for those reads bounded. Listings and bulk operations use it.
 *
 * Tasks differ in size by a factor of ten thousand, and only a read shows the size. Small ones
 * should be handled many at a time, so that they share statements and commits, but doing so with
 * large ones would take too much memory.
 *
 * So each item reads through its own view of the store. The oldest unfinished item, called the
 * *first*, reads without a bound. Each read of another item may return only a share of
 * {@link WINDOW_BYTES}. A larger response is withheld by the store or dropped here, and the read is
 * repeated when that item becomes the first. Small tasks thus cost no extra read, and large ones
 * are handled one by one.
 *
 * To avoid a deadlock, an item must not wait for a read that a later item makes through its view.
 * Data that items share must be read from the store itself.
 */
import { PAGE_BYTES } from "./limits.ts";
import { PassingStore } from "./passing-store.ts";
import { type KeyRange, sizeOf } from "./range.ts";
import type { Entry, RangeOptions, RangePage, Store } from "./store.ts";

const AT_ONCE = 16;
/** What the reads of all items under way may return, apart from those of the first. */
const WINDOW_BYTES = 2 * PAGE_BYTES;

/** Gives one item its view of a store. */
export type ItemView = <Viewed extends Store>(store: Viewed) => Viewed;

/**
 * Maps up to `atOnce` items at a time, and returns the results in order. `map` must read through
 * the store that it is given. All results stay in memory, so if they contain payloads, use
 * {@link readInBatches} instead.
 */
export function readBounded<Viewed extends Store, In, Out>(
  store: Viewed,
  items: readonly In[],
  map: (item: In, store: Viewed) => Promise<Out> | Out,
  atOnce: number = AT_ONCE,
): Promise<Out[]> {
  return readBoundedThrough(items, (item, view) => map(item, view(store)), atOnce);
}

/** Like {@link readBounded}, for items that use more than one store. */
export async function readBoundedThrough<In, Out>(
  items: readonly In[],
  map: (item: In, view: ItemView) => Promise<Out> | Out,
  atOnce: number = AT_ONCE,
): Promise<Out[]> {
  const batches: Out[][] = [];
  for await (const batch of batchesOf(items, map, atOnce)) batches.push(batch);
  return batches.flat();
}

/**
 * Maps items like {@link readBounded}, and yields the results whenever items have read 16 MiB.
 * So small tasks make a single batch.
 */
export function readInBatches<Viewed extends Store, In, Out>(
  store: Viewed,
  items: readonly In[],
  map: (item: In, store: Viewed) => Promise<Out> | Out,
  atOnce: number = AT_ONCE,
): AsyncGenerator<Out[], void> {
  return batchesOf(items, (item, view) => map(item, view(store)), atOnce);
}

async function* batchesOf<In, Out>(
  items: readonly In[],
  map: (item: In, view: ItemView) => Promise<Out> | Out,
  atOnce: number,
): AsyncGenerator<Out[], void> {
  const share = Math.floor(WINDOW_BYTES / Math.min(atOnce, items.length));
  const underWay: { readonly quota: ReadQuota; readonly result: Promise<Out> }[] = [];
  const begin = (item: In) => {
    const quota = new ReadQuota(underWay.length === 0 ? undefined : share);
    const view: ItemView = (store) => new ItemStore(store, quota) as Store as typeof store;
    const result = (async () => map(item, view))();
    // Prevents an unhandled rejection. The error is thrown below, when this item is the first.
    result.catch(() => {});
    underWay.push({ quota, result });
  };
  let batch: Out[] = [];
  let bytes = 0;
  try {
    for (let next = 0; ;) {
      for (; next < items.length && underWay.length < atOnce; next += 1) begin(items[next] as In);
      const first = underWay.shift();
      if (!first) break;
      first.quota.begin();
      batch.push(await first.result);
      bytes += first.quota.bytes;
      if (bytes < PAGE_BYTES) continue;
      yield batch;
      batch = [];
      bytes = 0;
    }
    if (batch.length > 0) yield batch;
  } finally {
    for (const { quota } of underWay) quota.cancel();
  }
}

/** What one item has read, and may read. */
class ReadQuota {
  bytes = 0;
  /** The most for one read; `undefined` once the item is the first. */
  share: number | undefined;
  #becameFirst: PromiseWithResolvers<void> | undefined;
  #isCancelled = false;

  constructor(share: number | undefined) {
    this.share = share;
  }

  /** Lifts the bound, because the item is now the first. */
  begin(): void {
    this.share = undefined;
    this.#becameFirst?.resolve();
  }

  /** Nobody wants the item's result any more. */
  cancel(): void {
    this.#isCancelled = true;
    this.begin();
  }

  /** Resolves when the item is the first. */
  async wait(): Promise<void> {
    this.#becameFirst ??= Promise.withResolvers();
    if (this.share !== undefined) await this.#becameFirst.promise;
    if (this.#isCancelled) throw new Error("The operation has ended before this read.");
  }

  /** Counts the bytes of an answer, unless they are too many for now. */
  accepts(bytes: number): boolean {
    if (this.share !== undefined && bytes > this.share) return false;
    this.bytes += bytes;
    return true;
  }
}

/**
 * One item's view of the store, which postpones reads that exceed the item's quota. It uses `then`,
 * because a suspended `await` would keep a dropped response in memory.
 */
class ItemStore extends PassingStore {
  readonly #quota: ReadQuota;

  constructor(below: Store, quota: ReadQuota) {
    super(below);
    this.#quota = quota;
  }

  override get(key: string): Promise<Entry | undefined> {
    return this.below.get(key).then((entry) => {
      if (this.#quota.accepts(entry?.value.byteLength ?? 0)) return entry;
      return this.#quota.wait().then(() => this.get(key));
    });
  }

  override range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const { share } = this.#quota;
    const isOwnBound = share !== undefined && share < (options?.bytesMax ?? Infinity);
    const bounded = isOwnBound ? { ...options, bytesMax: share } : options;
    return this.below.range(range, bounded).then((page) => {
      // An empty page with `more` means that the store withheld the entries because of our bound.
      const isWithheld = isOwnBound && page.more && page.entries.length === 0;
      if (!isWithheld && this.#quota.accepts(sizeOf(page.entries))) return page;
      return this.#quota.wait().then(() => this.range(range, options));
    });
  }
}
