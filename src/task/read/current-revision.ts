import { keyRange, prefixRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { META_KEY } from "../keys/keyspace.ts";

/**
 * The store's newest revision, by the cheapest read there is. In the user's database (`inbox`), the
 * read covers all keys, so that the revision includes every transaction that the user has
 * committed.
 */
export async function currentRevision(store: Store): Promise<Revision> {
  const range = store.inbox ? prefixRange("") : keyRange(META_KEY);
  return (await store.range(range, { limit: 1, keysOnly: true })).revision;
}

/** Whether the revision can still be read, which means that nobody has compacted past it. */
export async function historyExists(store: Store, revision: Revision): Promise<boolean> {
  try {
    await store.range(keyRange(META_KEY), { revision, limit: 1 });
    return true;
  } catch (error) {
    if (error instanceof HistoryLostError) return false;
    throw error;
  }
}
