/**
 * Finds the records of a task at all nodes. They are stored by node, so this lists all of them. The
 * attempts of one process share such a list, and it reads only one at a time.
 */

import { groupBy } from "../../base/collections/group-by.ts";
import { listAll } from "../../coordination/follower.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { type Acceptance, acceptanceIn } from "../acceptances.ts";
import { acceptancesRange, parseAcceptanceKey } from "../keys/call-keys.ts";

interface Listing {
  readonly byTask: ReadonlyMap<string, readonly Entry[]>;
  readonly revision: Revision;
}

/** By store, the list that is being read, and the one that follows it. */
const searches = new WeakMap<Store, { current?: Promise<unknown>; next?: Promise<Listing> }>();

/** The records of a task, as of this call and of `since`. */
export async function searchAcceptances(
  store: Store,
  id: string,
  since: Revision,
): Promise<Acceptance[]> {
  const search = searches.get(store) ?? {};
  searches.set(store, search);
  search.next ??= Promise.resolve(search.current).then(() => {
    const listing = list(store);
    search.current = listing.then(nothing, nothing);
    delete search.next;
    return listing;
  });
  const { byTask, revision } = await search.next;
  requireSince(since, revision);
  return (byTask.get(id) ?? []).flatMap((entry) => acceptanceIn(entry) ?? []);
}

async function list(store: Store): Promise<Listing> {
  const { entries, revision } = await listAll(store, acceptancesRange());
  return { byTask: groupBy(entries, ({ key }) => parseAcceptanceKey(key)?.id ?? ""), revision };
}

function nothing(): void {}
