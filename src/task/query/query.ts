/**
 * Fills one page of a list of tasks, for listings, searches and changes of many tasks.
 *
 * The query's `order` chooses an *index*: a generator that yields slices of task ids in that order.
 * This file reads each named task, unless the index already has, and applies the filter (`fits`).
 *
 * A page ends when it is full, has too many bytes, or has used up its budget of reads, which is
 * counted in keys (`KEYS_READ_MAX`). So a page may be short or even empty, and still have a cursor.
 */

import { requireInteger } from "../../base/values/options.ts";
import { readInBatches } from "../../store/bounded-reads.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, prefixEnd } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { idOfTagEntry } from "../indexes/tag-index.ts";
import { isTagPosition, tagPrefix } from "../keys/tag-keys.ts";
import { LISTED_BYTES_MAX, roughBytes } from "../read/outline.ts";
import type { Page } from "../read/page.ts";
import { KEYS_READ_MAX } from "../read/read-tasks.ts";
import { isBeingRemoved, readTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { byId } from "./by-id.ts";
import { STATE_INDEXES, type StateOrder } from "./indexes.ts";
import { latestFirst } from "./latest.ts";
import {
  type IndexSlice,
  type Listed,
  type Listing,
  type TaskIndex,
  wrongCursor,
} from "./listing.ts";

export { selectionOf } from "./filter.ts";
export { cursorFrom } from "./latest.ts";
export type { Listed };

const INDEXES: Readonly<Record<TaskOrder, TaskIndex>> = {
  id: byId,
  latest: latestFirst,
  ...STATE_INDEXES,
};

/** Reading one task by itself costs about as much as this many keys in a range. */
const KEYS_PER_READ = 20;
/** The smallest batch of tasks that is checked at once. A page with more space checks more. */
const CHECKED_MIN = 16;

/** The orders in which tasks can be listed. */
export type TaskOrder = "id" | "latest" | StateOrder;

/** A request for one page of tasks. */
export interface Query extends Listing {
  readonly order: TaskOrder;
}

/** One page. With `partial`, tasks may be missing that the index cannot reach. */
export interface QueryPage<Item = TaskView> extends Page<Item> {
  readonly partial?: true;
}

/** The size and start of a page. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function pagingOf(options: {
  readonly limit?: number;
  readonly cursor?: string;
}): Pick<Listing, "limit" | "cursor"> {
  return { limit: requireInteger("limit", options.limit ?? 100, 1, 1_000), cursor: options.cursor };
}

/** Returns a page of matching tasks. A task that changes meanwhile is judged in its new state. */
export function queryTasks(query: Query): Promise<QueryPage> {
  return queryIndex(query, (listed, store) => matchOf({ store, fits: query.fits }, listed));
}

/**
 * Returns the view of a listed task if it matches the filter. Returns `undefined` if it does not,
 * if it is gone or being removed, or if another task has reused its id.
 */
export async function matchOf(
  { store, fits }: Pick<Query, "store" | "fits">,
  listed: Pick<Listed, "id" | "task" | "existedAt">,
): Promise<TaskView | undefined> {
  const task = listed.task ?? (await readTask(store, listed.id));
  if (task && task.createRevision > (listed.existedAt ?? task.createRevision)) return undefined;
  if (!task || isBeingRemoved(task)) return undefined;
  const view = viewOf(task);
  return fits(task, view) ? view : undefined;
}

/**
 * Chooses the index. With a tag in the filter, the tag's own index replaces the orders `id`,
 * `latest` and `letters`. The other orders keep their index, and the filter tests the tag.
 */
function indexOf({ order, tag }: Query): TaskIndex {
  const isGeneral = order === "id" || order === "latest" || order === "letters";
  return tag !== undefined && isGeneral ? byTag : INDEXES[order];
}

/**
 * Fills a page with what `pick` returns for the tasks of the index; `undefined` skips a task. Each
 * task that the index has not read itself is charged as `cost` keys.
 */
export async function queryIndex<Item>(
  query: Query,
  pick: (listed: Listed, store: Store) => Promise<Item | undefined> | Item | undefined,
  cost: number = KEYS_PER_READ,
): Promise<QueryPage<Item>> {
  const items: Item[] = [];
  let revision: Revision | undefined;
  let keysSpent = 0;
  let bytes = 0;
  for await (const { listed, ...slice } of indexOf(query)(query)) {
    revision ??= slice.revision;
    keysSpent += slice.keys;
    let next = 0;
    const hasCapacity = () => items.length < query.limit && bytes < LISTED_BYTES_MAX;
    // Past the budget, go on only with a task that is already read, or at the start of a slice.
    const isAffordable = () => next === 0 || keysSpent < KEYS_READ_MAX || listed[next]?.task;
    while (next < listed.length && hasCapacity() && isAffordable()) {
      const batch = listed.slice(next, next + Math.max(CHECKED_MIN, query.limit - items.length));
      for await (const picked of readInBatches(query.store, batch, pick)) {
        for (const item of picked) {
          if (!hasCapacity()) break;
          if (item !== undefined) items.push(item);
          bytes += roughBytes(item);
          if (!listed[next]?.task) keysSpent += cost;
          next += 1;
        }
        if (!hasCapacity()) break;
      }
    }
    if (next === listed.length && slice.cursor === undefined) {
      return { items, cursor: undefined, revision, ...(slice.partial && { partial: true }) };
    }
    if (next < listed.length || !hasCapacity())
      return { items, cursor: listed[next - 1]?.cursor, revision };
    if (keysSpent >= KEYS_READ_MAX) return { items, cursor: slice.cursor, revision };
  }
  throw new Error(`The index ${query.order} ended before its last part.`);
}

/** The tasks with the filter's tag, newest first. A cursor is the end of a key in that index. */
async function* byTag(listing: Listing): AsyncGenerator<IndexSlice, void> {
  let { cursor } = listing;
  if (cursor !== undefined && !isTagPosition(cursor)) throw wrongCursor(cursor);
  const prefix = tagPrefix(listing.tag as string);
  const reader = new PageReader(listing.store);
  for (let limit = Math.min(listing.limit, RANGE_LIMIT_MAX); ; limit = RANGE_LIMIT_MAX) {
    const start = cursor === undefined ? prefix : afterKey(prefix + cursor);
    const page = await reader.range({ start, end: prefixEnd(prefix) }, { limit });
    const listed = page.entries.flatMap((entry) => {
      const id = idOfTagEntry(entry);
      const position = entry.key.slice(prefix.length);
      return id === undefined ? [] : [{ id, cursor: position, existedAt: entry.modRevision }];
    });
    cursor = page.more ? page.entries.at(-1)?.key.slice(prefix.length) : undefined;
    yield { listed, cursor, revision: page.revision, keys: page.entries.length };
  }
}
