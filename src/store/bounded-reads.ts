/**
 * # Work on many tasks, within a bound in bytes
 *
 * Tasks differ in size by a factor of ten thousand, and only a read shows the size. Small ones must
 * be handled many at a time, so that they share statements and commits. Large ones must not.
 *
 * So several items are processed at once, each through its own view of the store. The oldest
 * unfinished item, the *first*, reads without a bound. Each read of the others may return only a
 * share of {@link WINDOW_BYTES}. A larger answer is withheld by the store or dropped here, and is
 * read again when its item becomes the first. So small tasks cost no further read, and large ones
 * are handled one by one.
 *
 * An item must not wait for a read that a later item makes through its view. Read what items share
 * from the store itself.
 */
import { createDeferred, type Deferred } from "../base/async/deferred.ts";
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
 * Maps items that read tasks; results keep their order. They should hold no payload, because all of
 * them are kept. Otherwise use {@link readInBatches}.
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
    // A failure is thrown when its item is the first.
    result.catch(() => {});
    underWay.push({ quota, result });
  };
  let batch: Out[] = [];
  let bytes = 0;
  try {
    for (let next = 0; ; ) {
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
  #begun: Deferred<void> | undefined;
  #isCancelled = false;

  constructor(share: number | undefined) {
    this.share = share;
  }

  begin(): void {
    this.share = undefined;
    this.#begun?.resolve();
  }

  /** Nobody wants the item's result any more. */
  cancel(): void {
    this.#isCancelled = true;
    this.begin();
  }

  /** Resolves when the item is the first. */
  async wait(): Promise<void> {
    this.#begun ??= createDeferred();
    if (this.share !== undefined) await this.#begun.promise;
    if (this.#isCancelled) throw new Error("The operation has ended before this read.");
  }

  /** Counts the bytes of an answer, unless they are too many for now. */
  accepts(bytes: number): boolean {
    if (this.share !== undefined && bytes > this.share) return false;
    this.bytes += bytes;
    return true;
  }
}

/** One item's view. It uses `then`, because a suspended `await` would retain a dropped answer. */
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
      const isWithheld = isOwnBound && page.more && page.entries.length === 0;
      if (!isWithheld && this.#quota.accepts(sizeOf(page.entries))) return page;
      return this.#quota.wait().then(() => this.range(range, options));
    });
  }
}
