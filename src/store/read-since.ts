import { keyRange } from "./range.ts";
import type { Entry, Revision, Store } from "./store.ts";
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

/** @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when a read is older than `since`. */
export function requireSince(since: Revision, readAt: Revision): void {
  if (readAt < since) throw staleRead(readAt, since);
}
