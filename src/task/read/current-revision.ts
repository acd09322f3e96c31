import { keyRange, prefixRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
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
