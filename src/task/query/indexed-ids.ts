/**
 * Lists tasks in the order of their ids, for a filter that the index of tasks can answer.
 *
 * The index is sorted by time, so all matching ids must be collected before the first is known.
 * That is cheap if few tasks match. If many do, a scan of the tasks soon fills a page. So this
 * collects for about as long as reading a page takes. Then it alternates between collecting and
 * scanning, until one of them is done.
 */
import { nextTurn } from "../../base/time/clock.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { originOf } from "../../store/passing-store.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { laneRange } from "../keys/lane-keys.ts";
import { readyRange } from "../keys/ready-keys.ts";
import { listInFlightIds } from "../read/running-view.ts";
import { idInCursor, scanById } from "./by-id.ts";
import type { Selection } from "./filter.ts";
import { GrowingPages, type OpenIndex, tasksInLane, tasksInQueue } from "./lanes.ts";
import type { CollectedIds, Listing, Slices, TimePosition } from "./listing.ts";

/** The ids that are collected before a scan begins: for each wanted task, and at least. */
const IDS_PER_TASK = 20;
const IDS_MIN = 2_000;
/** The further ids for each key that the scan has read. */
const IDS_PER_SCANNED_KEY = 8;
/** Most ids in memory. If more tasks match, a scan finds enough of them. */
const IDS_MAX = 250_000;
/** An entry without a match is no sign that a scan would be faster, so it counts for less. */
const COST_OF_ENTRY = 0.2;

const READS_AT_ONCE = 16;
const FIRST_READ = 32;
const SLICE_SIZE = 1_000;

/** By store, the ids that were scanned last. The next page of that list begins with a scan too. */
const lastScanned = new WeakMap<Store, readonly string[]>();

/** Whether the index can rule out any task for this filter. */
export function isNarrowed({ states, queues, names, sinceMs }: Selection): boolean {
  return (states ?? queues ?? names) !== undefined || sinceMs > 0;
}

/** The tasks that may match; a cursor is an id. */
export async function* indexedById(listing: Listing, index: OpenIndex): Slices {
  const collector = new IdCollector(listing, index);
  const scan = scanById(listing);
  let { cursor } = listing;
  const scanned = lastScanned.get(originOf(listing.store));
  const continuesScan = cursor !== undefined && scanned?.includes(cursor);
  const credit = continuesScan ? 0 : Math.max(IDS_MIN, IDS_PER_TASK * listing.limit);
  let collected = await collector.collect(credit);
  while (!collected) {
    const { value: slice } = await scan.next();
    lastScanned.set(originOf(listing.store), slice?.listed.map(({ id }) => id) ?? []);
    // A watch must begin at the earlier of the two revisions.
    if (slice) yield { ...slice, revision: index.revision };
    if (slice?.cursor === undefined) return;
    cursor = slice.cursor;
    collected = await collector.collect(IDS_PER_SCANNED_KEY * slice.keys);
  }
  yield* slicesAfter(collected, cursor);
}

/** Collects the ids once for all pages, if that pays for so many tasks. */
export function collectIds(
  listing: Listing,
  index: OpenIndex,
  wanted: number,
): Promise<CollectedIds | undefined> {
  return new IdCollector(listing, index).collect(Math.max(IDS_MIN, IDS_PER_TASK * wanted));
}

/** Lists the collected ids that follow the cursor. */
export async function* slicesAfter({ ids, revision }: CollectedIds, cursor?: string): Slices {
  const after = idInCursor(cursor);
  let from = after === undefined ? 0 : ids.findLastIndex((id) => id <= after) + 1;
  do {
    const listed = ids.slice(from, from + SLICE_SIZE).map((id) => ({ id, cursor: id }));
    from += SLICE_SIZE;
    yield { listed, cursor: from < ids.length ? listed.at(-1)?.id : undefined, revision, keys: 0 };
  } while (from < ids.length);
}

/** A lane or a queue that has unread entries. */
interface Source {
  readonly pages: GrowingPages;
  readonly tasksIn: (selection: Selection, entry: Entry) => TimePosition[];
}

/** Collects the ids of the tasks that may match, a few at a time. */
export class IdCollector {
  readonly #listing: Listing;
  readonly #index: OpenIndex;
  readonly #sources: Source[];
  readonly #ids = new Set<string>();
  #credit = 0;

  constructor(listing: Listing, index: OpenIndex) {
    const sourceOf = (range: KeyRange, tasksIn: Source["tasksIn"]) => {
      return { pages: new GrowingPages(index.store, range, FIRST_READ), tasksIn };
    };
    this.#listing = listing;
    this.#index = index;
    this.#sources = [
      ...index.lanes.map((lane) => sourceOf(laneRange(lane, listing.sinceMs), tasksInLane)),
      ...index.pendingIn.map((queue) => sourceOf(readyRange(queue), tasksInQueue)),
    ];
  }

  /** Reads about `credit` further ids. Returns all of them once there are no more. */
  async collect(credit: number): Promise<CollectedIds | undefined> {
    const { clock, queues, prefix } = this.#listing;
    const { store, revision, hasRunning } = this.#index;
    this.#credit += credit;
    while (this.#sources.length > 0) {
      if (this.#credit <= 0 || this.#ids.size > IDS_MAX) return undefined;
      const sources = this.#sources.splice(0, READS_AT_ONCE);
      const counts = await Promise.all(sources.map((source) => this.#readOn(source)));
      // An embedded store answers without a turn of the event loop, which other work needs.
      if (counts.includes(RANGE_LIMIT_MAX)) await nextTurn(clock);
    }
    const running = hasRunning ? await listInFlightIds(store, queues) : [];
    for (const id of running) if (id.startsWith(prefix)) this.#ids.add(id);
    // The keys of tasks sort like their ids, because `#` precedes all characters of an id.
    return { ids: [...this.#ids].sort(), revision };
  }

  /** Reads a page, and returns the number of its entries. */
  async #readOn(source: Source): Promise<number> {
    const entries = await source.pages.read();
    const tasks = entries.flatMap((entry) => source.tasksIn(this.#listing, entry));
    for (const { id } of tasks) this.#ids.add(id);
    this.#credit -= Math.max(tasks.length, COST_OF_ENTRY * entries.length);
    if (source.pages.lastKey !== undefined) this.#sources.push(source);
    return entries.length;
  }
}
