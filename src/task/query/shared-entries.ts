/**
 * Takes removed tasks out of the entries that they share under `by/`. Otherwise each list would
 * look for them until their retention is over.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { del, keyUnchanged, put } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeSharedEnds } from "../records/entry-records.ts";
import { encodeRecord } from "../records/records.ts";
import { GrowingPages, openIndex } from "./lanes.ts";
import type { Listing } from "./listing.ts";

const AT_ONCE = 64;

/** `removed` are tasks of the listing that were removed after the revision `before`. */
export async function dropFromSharedEntries(
  listing: Listing,
  removed: ReadonlySet<string>,
  before: Revision,
): Promise<void> {
  const index = await openIndex({ ...listing, states: ["succeeded"], roots: true });
  for (const lane of index?.lanes ?? []) {
    const pages = new GrowingPages(listing.store, prefixRange(lane), Infinity);
    do {
      const shared = (await pages.read()).filter(
        ({ key, modRevision }) => key.includes("#") && modRevision <= before,
      );
      await mapConcurrent(shared, (entry) => dropFrom(listing.store, entry, removed), AT_ONCE);
    } while (pages.lastKey !== undefined);
  }
}

async function dropFrom(store: Store, entry: Entry, removed: ReadonlySet<string>): Promise<void> {
  const ends = readOr(entry, decodeSharedEnds);
  if (!ends?.ids.some((id) => removed.has(id))) return;
  const kept = <T>(all: readonly T[]) => all.filter((_, at) => !removed.has(ends.ids[at] ?? ""));
  const ids = kept(ends.ids);
  const rest = { ids, earlierMs: kept(ends.earlierMs), names: ends.names && kept(ends.names) };
  const write = ids.length === 0 ? del(entry.key) : put(entry.key, encodeRecord(rest));
  await store.commit([{ guards: [keyUnchanged(entry.key, entry.modRevision)], writes: [write] }]);
}
