/**
 * Runs every query of tasks. An index names tasks in some order, a filter picks from them, and a
 * page ends when it is full, is large or has cost enough. So a page may be short or even empty,
 * although its cursor says that there is more.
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
/** Tasks that are checked together, unless the page can take more. */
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

/** A page of the tasks that match. A task that moves meanwhile is judged in its new state. */
export function queryTasks(query: Query): Promise<QueryPage> {
  return queryIndex(query, (listed, store) => matchOf({ store, fits: query.fits }, listed));
}

/** The task as it is now, if it matches. */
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

/** The index of a tag replaces the general orders. That of a state only filters by the tag. */
function indexOf({ order, tag }: Query): TaskIndex {
  const isGeneral = order === "id" || order === "latest" || order === "letters";
  return tag !== undefined && isGeneral ? byTag : INDEXES[order];
}

/** A page of what `pick` returns; it spends `cost` on a task that the index has not read. */
export async function queryIndex<Item>(
  query: Query,
  pick: (listed: Listed, store: Store) => Promise<Item | undefined> | Item | undefined,
  cost: number = KEYS_PER_READ,
): Promise<QueryPage<Item>> {
  const items: Item[] = [];
  let revision: Revision | undefined;
  let spent = 0;
  let bytes = 0;
  for await (const { listed, ...part } of indexOf(query)(query)) {
    revision ??= part.revision;
    spent += part.keys;
    let next = 0;
    const hasCapacity = () => items.length < query.limit && bytes < LISTED_BYTES_MAX;
    const isAffordable = () => next === 0 || spent < KEYS_READ_MAX || listed[next]?.task;
    while (next < listed.length && hasCapacity() && isAffordable()) {
      const some = listed.slice(next, next + Math.max(CHECKED_MIN, query.limit - items.length));
      for await (const picked of readInBatches(query.store, some, pick)) {
        for (const item of picked) {
          if (!hasCapacity()) break;
          if (item !== undefined) items.push(item);
          bytes += roughBytes(item);
          if (!listed[next]?.task) spent += cost;
          next += 1;
        }
        if (!hasCapacity()) break;
      }
    }
    if (next === listed.length && part.cursor === undefined) {
      return { items, cursor: undefined, revision, ...(part.partial && { partial: true }) };
    }
    if (next < listed.length || !hasCapacity())
      return { items, cursor: listed[next - 1]?.cursor, revision };
    if (spent >= KEYS_READ_MAX) return { items, cursor: part.cursor, revision };
  }
  throw new Error(`The index ${query.order} ended before its last part.`);
}

/** A cursor is a position in the tag's index. */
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
