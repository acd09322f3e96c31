/**
 * Fills one page of a list of tasks, for listings, searches and changes of many tasks.
 *
 * The query's `order` chooses an *index*: a generator that yields slices of task ids in that order.
 * This file reads each named task, unless the index already has, and applies the filter (`fits`).
 *
 * A page ends when it is full, has too many bytes, or has used up its budget of reads, which is
 * counted in keys (`KEYS_READ_MAX`). So a page may be short or even empty, and still have a cursor.
 * Only {@link queryUntilFull} renews that budget, for a bounded time.
 */

import { nextTurn } from "../../base/time/clock.ts";
import { requireInteger } from "../../base/values/options.ts";
import { readInBatches } from "../../store/bounded-reads.ts";
import type { Revision, Store } from "../../store/store.ts";
import { LISTED_BYTES_MAX, roughBytes } from "../read/outline.ts";
import type { Page } from "../read/page.ts";
import { KEYS_READ_MAX } from "../read/read-tasks.ts";
import { isBeingRemoved, readTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { byId } from "./by-id.ts";
import { byTag, STATE_INDEXES, type StateOrder } from "./indexes.ts";
import { latestFirst } from "./latest.ts";
import type { Listed, Listing, Slices } from "./listing.ts";

export { selectionOf } from "./filter.ts";
export { cursorFrom } from "./latest.ts";
export type { Listed };

const INDEXES: Readonly<Record<TaskOrder, (listing: Listing) => Slices>> = {
  id: byId,
  latest: latestFirst,
  ...STATE_INDEXES,
};

/** Reading one task by itself costs about as much as this many keys in a range. */
const KEYS_PER_READ = 20;
/** The smallest batch of tasks that is checked at once. A page with more space checks more. */
const CHECKED_MIN = 16;
/** After this long, {@link queryUntilFull} no longer renews its budget of reads. */
const READ_ON_MS = 2_000;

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
 * Like {@link queryTasks}, but reads on until the page is full, the list ends, or `READ_ON_MS` have
 * passed. The revision is that of the first read, so a watch after it misses no change.
 */
export async function queryUntilFull(query: Query): Promise<QueryPage> {
  const { clock, fits } = query;
  const deadline = clock.monotonic() + READ_ON_MS;
  const page = emptyPage<TaskView>(query);
  const readFrom = (cursor: string | undefined) =>
    fillPage(page, { ...query, cursor }, (listed, store) => matchOf({ store, fits }, listed));
  let found = await readFrom(query.cursor);
  const { revision } = found;
  while (found.cursor !== undefined && !isFull(page) && clock.monotonic() < deadline) {
    // An embedded store answers without a turn of the event loop, which other work needs.
    await nextTurn(clock);
    page.keysSpent = 0;
    found = await readFrom(found.cursor);
  }
  return { ...found, revision };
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
  if (!task || isBeingRemoved(task)) return undefined;
  const isIdReused = listed.existedAt !== undefined && task.createRevision > listed.existedAt;
  if (isIdReused) return undefined;
  const view = viewOf(task);
  return fits(task, view) ? view : undefined;
}

/**
 * Chooses the index. With a tag in the filter, the tag's own index replaces the orders `id`,
 * `latest` and `letters` (dead letters). The other orders keep their index, and the filter tests
 * the tag.
 */
function slicesOf(query: Query): Slices {
  const { order, tag } = query;
  const isGeneral = order === "id" || order === "latest" || order === "letters";
  return tag !== undefined && isGeneral ? byTag(query) : INDEXES[order](query);
}

/** Turns a listed task into an item of a page; `undefined` skips the task. */
type PickItem<Item> = (task: Listed, store: Store) => Promise<Item | undefined> | Item | undefined;

/** Fills a page. Each task that the index has not read itself is charged as `cost` keys. */
export function queryIndex<Item>(
  query: Query,
  pick: PickItem<Item>,
  cost?: number,
): Promise<QueryPage<Item>> {
  return fillPage(emptyPage(query), query, pick, cost);
}

/** Adds the tasks after the query's cursor to `page`, within one budget of reads. */
async function fillPage<Item>(
  page: PageSoFar<Item>,
  query: Query,
  pick: PickItem<Item>,
  cost: number = KEYS_PER_READ,
): Promise<QueryPage<Item>> {
  const { items } = page;
  let revision: Revision | undefined;
  for await (const slice of slicesOf(query)) {
    revision ??= slice.revision;
    page.keysSpent += slice.keys;
    const checked = await addItems(page, query.store, slice.listed, pick, cost);
    const isSliceDone = checked === slice.listed.length;
    const isListDone = isSliceDone && slice.cursor === undefined;
    if (isListDone) {
      return { items, cursor: undefined, revision, ...(slice.partial && { partial: true }) };
    }
    // The next page continues after the last checked task, or else after the whole slice.
    const lastChecked = slice.listed[checked - 1];
    if (!isSliceDone || isFull(page)) return { items, cursor: lastChecked?.cursor, revision };
    if (page.keysSpent >= KEYS_READ_MAX) return { items, cursor: slice.cursor, revision };
  }
  throw new Error(`The index ${query.order} ended before its last part.`);
}

interface PageSoFar<Item> {
  readonly items: Item[];
  readonly limit: number;
  bytes: number;
  keysSpent: number;
}

function emptyPage<Item>({ limit }: Query): PageSoFar<Item> {
  return { items: [], limit, bytes: 0, keysSpent: 0 };
}

function isFull({ items, limit, bytes }: PageSoFar<unknown>): boolean {
  return items.length >= limit || bytes >= LISTED_BYTES_MAX;
}

/** Checks tasks in batches, until the page is full or over budget. Returns how many it checked. */
async function addItems<Item>(
  page: PageSoFar<Item>,
  store: Store,
  tasks: readonly Listed[],
  pick: PickItem<Item>,
  cost: number,
): Promise<number> {
  let checked = 0;
  const needsRead = () => !tasks[checked]?.task;
  while (checked < tasks.length && !isFull(page)) {
    // The first batch is always checked, so that the cursor advances.
    if (checked > 0 && page.keysSpent >= KEYS_READ_MAX && needsRead()) break;
    const batchSize = Math.max(CHECKED_MIN, page.limit - page.items.length);
    const batch = tasks.slice(checked, checked + batchSize);
    for await (const picked of readInBatches(store, batch, pick)) {
      for (const item of picked) {
        if (item !== undefined) page.items.push(item);
        page.bytes += roughBytes(item);
        if (needsRead()) page.keysSpent += cost;
        checked += 1;
        if (isFull(page)) return checked;
      }
    }
  }
  return checked;
}
