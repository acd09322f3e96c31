/**
 * Needed only for a revision that has not come from this process's store: one in a user's receipt
 * or cursor, in a worker's call to an agent, or in the inbox's search for requests. No read is
 * older than any other revision that was known when it began (`fresh-reads.ts`).
 */
import { PassingStore } from "./passing-store.ts";
import { type KeyRange, keyRange } from "./range.ts";
import type { Entry, RangeOptions, RangePage, Revision, Store } from "./store.ts";
import { staleRead } from "./store-errors.ts";

/**
 * The entry at `key` as of revision `since` or later.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when the store returns an earlier revision;
 *   try again.
 */
export async function getSince(
  store: Store,
  key: string,
  since: Revision,
): Promise<Entry | undefined> {
  const { entries, revision } = await store.range(keyRange(key), { limit: 1 });
  requireSince(since, revision);
  return entries[0];
}

/** A store whose reads are as of revision `since` or later; they throw like {@link getSince}. */
export class StoreSince extends PassingStore {
  readonly #since: Revision;

  constructor(below: Store, since: Revision) {
    super(below);
    this.#since = since;
  }

  override get(key: string): Promise<Entry | undefined> {
    return getSince(this.below, key, this.#since);
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const page = await this.below.range(range, options);
    requireSince(this.#since, page.revision);
    return page;
  }
}

/** Like {@link StoreSince}, and no read is older than one that had ended when it began. */
export class MonotonicStore extends PassingStore {
  #newest: Revision;

  constructor(below: Store, since: Revision) {
    super(below);
    this.#newest = since;
  }

  /** Notes a revision that is known from elsewhere, such as a watch. */
  saw(revision: Revision): void {
    this.#newest = Math.max(this.#newest, revision);
  }

  override get(key: string): Promise<Entry | undefined> {
    return getSince(this, key, 0);
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const since = this.#newest;
    const page = await this.below.range(range, options);
    if (options?.revision === undefined) requireSince(since, page.revision);
    this.#newest = Math.max(this.#newest, page.revision);
    return page;
  }
}

/** @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when a read is older than `since`. */
export function requireSince(since: Revision, readAt: Revision): void {
  if (readAt < since) throw staleRead(readAt, since);
}
