/**
 * Finds the calls that any agent has accepted for a task. The records are keyed by node, so this
 * lists all of them. Concurrent searches of one process share a listing.
 */

import { shared } from "../../base/async/shared.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Entry, Store } from "../../store/store.ts";
import { acceptancesRange, parseAcceptanceKey } from "../keys/call-keys.ts";
import { type Acceptance, acceptanceIn } from "./acceptances.ts";

/** The records by task. */
type Listing = ReadonlyMap<string, readonly Entry[]>;

const searches = new WeakMap<Store, () => Promise<Listing>>();

/** The records of a task, as of this call. */
export async function searchAcceptances(store: Store, id: string): Promise<Acceptance[]> {
  const search = searches.get(store) ?? shared(() => list(store));
  searches.set(store, search);
  const byTask = await search();
  return (byTask.get(id) ?? []).flatMap((entry) => acceptanceIn(entry) ?? []);
}

async function list(store: Store): Promise<Listing> {
  const { entries } = await listAll(store, acceptancesRange());
  return groupBy(entries, ({ key }) => parseAcceptanceKey(key)?.id ?? "");
}
