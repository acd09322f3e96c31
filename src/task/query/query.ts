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
import { HistoryLostError } from "../../store/store-errors.ts";
import { LISTED_BYTES_MAX, roughBytes } from "../read/outline.ts";
import type { Page } from "../read/page.ts";
import { KEYS_READ_MAX } from "../read/read-tasks.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { type Listed, listedMs } from "./listing.ts";
import { ORDERS } from "./on-demand.ts";
import type { OrderedListing, TaskOrder } from "./orders.ts";

export { selectionOf } from "./filter.ts";
export type { Listed, TaskOrder };

/** Reading one task by itself costs about as much as this many keys in a range. */
export const KEYS_PER_READ = 20;
/** The smallest batch of tasks that is checked at once. A page with more space checks more. */
const CHECKED_MIN = 16;
/** For this long, {@link queryUntilFull} renews its budget of reads. */
const READ_ON_MS = 2_000;

/** A request for one page of tasks. */
export interface Query extends OrderedListing {
  /** Until this monotonic time, a budget of reads that is used up is renewed. */
  readonly readsOnUntil?: number;
}

/** The size and start of a page. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function pagingOf(options: {
  readonly limit?: number | undefined;
  readonly cursor?: string | undefined;
}): Pick<Query, "limit" | "cursor"> {
  return { limit: requireInteger("limit", options.limit ?? 100, 1, 1_000), cursor: options.cursor };
}

/** Returns a page of matching tasks. A task that changes meanwhile is judged in its new state. */
export function queryTasks(query: Query): Promise<Page<TaskView>> {
  return queryIndex(query, (listed, store) => matchOf({ store, fits: query.fits }, listed));
}

/**
 * Like {@link queryTasks}, but reads on until the page is full, the list ends, or `READ_ON_MS` have
 * passed. It is for the orders `id` and `latest`, whose indexes have no budget of their own.
 */
export function queryUntilFull(query: Query): Promise<Page<TaskView>> {
  return queryTasks({ ...query, readsOnUntil: query.clock.monotonic() + READ_ON_MS });
}

/**
 * Returns the view of a listed task if it matches the filter. Returns `undefined` if it does not,
 * if it is gone or being removed, or if another task has reused its id.
 */
export async function matchOf(
  { store, fits }: Pick<Query, "store" | "fits">,
  listed: Pick<Listed, "id" | "task" | "existedAt" | "listedMs">,
): Promise<TaskView | undefined> {
  const task = listed.task ?? (await readTask(store, listed.id));
  if (!task || isBeingRemoved(task)) return undefined;
  const isIdReused = listed.existedAt !== undefined && task.createRevision > listed.existedAt;
  if (isIdReused || isStale(listed, task)) return undefined;
  const view = viewOf(task);
  return fits(task, view) ? view : undefined;
}

/** Whether an index has listed a task for a state that it no longer had. */
function isStale(listed: Pick<Listed, "existedAt" | "listedMs">, task: StoredTask): boolean {
  const { existedAt = 0, listedMs: ms } = listed;
  return ms !== undefined && task.stateRevision <= existedAt && listedMs(task) !== ms;
}

/** Turns a listed task into an item of a page; `undefined` skips the task. */
type PickItem<Item> = (task: Listed, store: Store) => Promise<Item | undefined> | Item | undefined;

/** Fills a page. Each task that the index has not read itself is charged as `cost` keys. */
export async function queryIndex<Item>(
  query: Query,
  pick: PickItem<Item>,
  cost: number = KEYS_PER_READ,
): Promise<Page<Item>> {
  try {
    return await fillPage(query, pick, cost);
  } catch (error) {
    // The store may have compacted the revision at which the index was read.
    if (error instanceof HistoryLostError) return fillPage(query, pick, cost);
    throw error;
  }
}

async function fillPage<Item>(query: Query, pick: PickItem<Item>, cost: number) {
  const { slicesOf } = ORDERS.loaded ?? (await ORDERS.load());
  const page: PageSoFar<Item> = { items: [], limit: query.limit, bytes: 0, keysSpent: 0 };
  const { items } = page;
  let revision: Revision | undefined;
  for await (const slice of slicesOf(query)) {
    revision ??= slice.revision;
    page.keysSpent += slice.keys;
    const checked = await addItems(page, query, slice.listed, pick, cost);
    const isSliceDone = checked === slice.listed.length;
    const isListDone = isSliceDone && slice.cursor === undefined;
    if (isListDone) return { items, cursor: undefined, revision };
    // The next page continues after the last checked task, or else after the whole slice.
    const lastChecked = slice.listed[checked - 1];
    if (!isSliceDone || isFull(page)) return { items, cursor: lastChecked?.cursor, revision };
    if (!(await mayReadOn(page, query))) return { items, cursor: slice.cursor, revision };
  }
  throw new Error(`The index ${query.order} ended before its last part.`);
}

interface PageSoFar<Item> {
  readonly items: Item[];
  readonly limit: number;
  bytes: number;
  keysSpent: number;
}

function isFull({ items, limit, bytes }: PageSoFar<unknown>): boolean {
  return items.length >= limit || bytes >= LISTED_BYTES_MAX;
}

/** Whether the page has reads left in its budget, which this renews if the query allows it. */
async function mayReadOn(page: PageSoFar<unknown>, query: Query): Promise<boolean> {
  if (page.keysSpent < KEYS_READ_MAX) return true;
  const { clock, readsOnUntil } = query;
  if (readsOnUntil === undefined || clock.monotonic() >= readsOnUntil) return false;
  // An embedded store answers without a turn of the event loop, which other work needs.
  await nextTurn(clock);
  page.keysSpent = 0;
  return true;
}

/** Checks tasks in batches, until the page is full or over budget. Returns how many it checked. */
async function addItems<Item>(
  page: PageSoFar<Item>,
  query: Query,
  tasks: readonly Listed[],
  pick: PickItem<Item>,
  cost: number,
): Promise<number> {
  let checked = 0;
  const needsRead = () => !tasks[checked]?.task;
  while (checked < tasks.length && !isFull(page)) {
    // The first batch is always checked, so that the cursor advances.
    if (checked > 0 && needsRead() && !(await mayReadOn(page, query))) break;
    const batchSize = Math.max(CHECKED_MIN, page.limit - page.items.length);
    const batch = tasks.slice(checked, checked + batchSize);
    for await (const picked of readInBatches(query.store, batch, pick)) {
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
