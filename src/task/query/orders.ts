/** Chooses the index from which a list gets its tasks, by its order, its filter and the layout. */
import { HistoryLostError } from "../../store/store-errors.ts";
import { scanById } from "./by-id.ts";
import { collectIds, IdCollector, indexedById, isNarrowed, slicesAfter } from "./indexed-ids.ts";
import { byTag, STATE_INDEXES, type StateOrder } from "./indexes.ts";
import { openIndex } from "./lanes.ts";
import type { CollectedIds, Listing, Slices } from "./listing.ts";
import { recentFirst } from "./recent.ts";
import { unindexedById } from "./unindexed/by-state.ts";
import { latestFirst } from "./unindexed/latest.ts";
import { newestFailureFirst } from "./unindexed/newest-failures.ts";

export { dropFromSharedEntries } from "./shared-entries.ts";

/** compat(data): the orders that need the index of tasks, for a store of an older layout. */
const UNINDEXED = { id: unindexedById, latest: latestFirst, failed: newestFailureFirst };

/** The orders in which tasks can be listed. */
export type TaskOrder = "id" | "latest" | "failed" | StateOrder;

/** A request for one page in some order. */
export interface OrderedListing extends Listing {
  readonly order: TaskOrder;
}

/**
 * With a tag in the filter, the tag's own index replaces the orders `id`,
 * `latest` and `letters` (dead letters). The other orders keep their index, and the filter tests
 * the tag.
 */
export async function* slicesOf(query: OrderedListing): Slices {
  const { order, tag, collected } = query;
  const isGeneral = order === "id" || order === "latest" || order === "letters";
  if (tag !== undefined && isGeneral) return yield* byTag(query);
  if (order !== "id" && order !== "latest" && order !== "failed") {
    return yield* STATE_INDEXES[order](query);
  }
  if (collected) return yield* slicesAfter(collected, query.cursor);
  if (order === "id" && !isNarrowed(query)) return yield* scanById(query);
  const listing: Listing =
    order === "failed" ? { ...query, states: ["failed"], roots: true } : query;
  const index = await openIndex(listing);
  if (!index) return yield* UNINDEXED[order](query);
  yield* order === "id" ? indexedById(listing, index) : recentFirst(listing, index);
}

/**
 * Asks the index of tasks once for all pages. Otherwise each page finds its own tasks, which suits
 * a prefix, because that may have far fewer tasks than the index would read.
 */
export async function idsFromIndex(query: OrderedListing): Promise<CollectedIds | undefined> {
  const { order, tag, prefix, limit } = query;
  if (order !== "id" || tag !== undefined || prefix !== "" || !isNarrowed(query)) return undefined;
  try {
    const index = await openIndex(query);
    return index && (await collectIds(query, index, limit));
  } catch (error) {
    if (error instanceof HistoryLostError) return undefined;
    throw error;
  }
}

/** The ids of the tasks that may match, if the index has them and they are fewer than `count`. */
export async function idsOfFew(query: Listing, count: number): Promise<CollectedIds | undefined> {
  try {
    const index = await openIndex(query);
    const collected = index && (await new IdCollector(query, index).collect(count));
    return collected && collected.ids.length < count ? collected : undefined;
  } catch (error) {
    if (error instanceof HistoryLostError) return undefined;
    throw error;
  }
}
