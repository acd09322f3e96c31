/**
 * Synchronous reads of the embedded store's LMDB tables: one key, or one page of a key range.
 *
 * The table `entries` holds only the present state. To read at a past revision, an `Undone` scans
 * the log of changes for the keys that have changed since, and notes the *record* (the encoded
 * entry) that each had at that revision. The page then takes these old records in place of the
 * present ones.
 */
import { requireInteger } from "../../base/values/options.ts";
import { KEY_BYTES_MAX, PAGE_BYTES, RANGE_LIMIT_MAX } from "../limits.ts";
import { isSingleKey, type KeyRange, withoutValue } from "../range.ts";
import type { Entry, RangeOptions, RangePage, Revision } from "../store.ts";
import { HistoryLostError, StoreUnavailableError } from "../store-errors.ts";
import { storedRevision } from "./change.ts";
import { decodeEntry, decodeNumber } from "./records.ts";
import { META, type Tables } from "./tables.ts";
import { type Changed, Undone } from "./undone.ts";

/** Everything below this revision is compacted; 0 if nothing is. */
export function compactRevision({ meta }: Tables): Revision {
  return decodeNumber(meta.get(META.compacted));
}

/** @throws HistoryLostError (`HISTORY_LOST`) when changes after `revision` have been removed. */
export function requireKnown(tables: Tables, revision: Revision): void {
  const compacted = compactRevision(tables);
  if (revision >= compacted) return;
  throw new HistoryLostError(
    `Revision ${revision} is no longer available: everything below ${compacted} was compacted.`,
    compacted,
  );
}

/** The entry at `key`; `undefined` also for keys that cannot exist. */
export function readEntry({ entries }: Tables, key: string): Entry | undefined {
  const record = key === "" || key.length > KEY_BYTES_MAX ? undefined : entries.get(key);
  return record && decodeEntry(key, record);
}

/** The validated arguments of a range read. */
export interface RangeQuery {
  readonly range: KeyRange;
  readonly limit: number;
  readonly revision: Revision | undefined;
  readonly count: boolean;
  readonly keysOnly?: boolean;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is out of bounds. */
export function rangeQuery(range: KeyRange, options: RangeOptions): RangeQuery {
  const { limit = RANGE_LIMIT_MAX, revision, count = false, keysOnly = false } = options;
  requireInteger("limit", limit, 1, RANGE_LIMIT_MAX);
  if (revision !== undefined) requireInteger("revision", revision, 1, Number.MAX_SAFE_INTEGER);
  return { range, limit, revision, count, keysOnly };
}

/** A read of a past revision with too many later changes to undo in one synchronous step. */
export interface PastQuery extends RangeQuery {
  readonly revision: Revision;
}

/**
 * Most bytes of the log that one synchronous read scans. That covers some hundred changes, as many
 * as happen between the reads of two consecutive pages.
 */
const UNDONE_BYTES_MAX = 65_536;

/**
 * One page of a range, now or at a past revision. Call it within a snapshot.
 *
 * A past state is the present one with all later events undone. If there are too many to find at
 * once, the query is returned: `Past` collects them step by step, and calls again with `undone`.
 */
export function readRange(
  tables: Tables,
  query: RangeQuery,
  undone: Undone = new Undone(query.revision ?? 0, query.range),
): RangePage | PastQuery {
  const newest = storedRevision(tables);
  const { revision = newest, range } = query;
  if (revision > newest) {
    throw new StoreUnavailableError(
      `Revision ${revision} is ahead of the store, which is at ${newest}.`,
      "no",
    );
  }
  requireKnown(tables, revision);
  if (revision === newest || isUnchanged(tables, range, revision)) {
    return { ...readPage(tables, query, undefined), revision };
  }
  if (!undone.walk(tables, newest, UNDONE_BYTES_MAX)) return { ...query, revision };
  return { ...readPage(tables, query, undone), revision };
}

/** Whether the range is a single key that is there, and was last written before the revision. */
function isUnchanged(tables: Tables, range: KeyRange, revision: Revision): boolean {
  const entry = isSingleKey(range) ? readEntry(tables, range.start) : undefined;
  return entry !== undefined && entry.modRevision <= revision;
}

function readPage(
  tables: Tables,
  { range, limit, count, keysOnly }: RangeQuery,
  undone: Undone | undefined,
): Pick<RangePage, "entries" | "more" | "count"> {
  const entries: Entry[] = [];
  let more = false;
  let bytes = 0;
  const records = undone ? pastRecords(tables, range, undone) : newestRecords(tables, range);
  for (const [key, record] of records) {
    more = entries.length === limit || bytes >= PAGE_BYTES;
    if (more) break;
    const stored = decodeEntry(key, record);
    const entry = keysOnly ? withoutValue(stored) : stored;
    entries.push(entry);
    bytes += entry.value.byteLength;
  }
  if (!count) return { entries, more };
  const countNow = isEmpty(range) ? 0 : tables.entries.getKeysCount(bounds(range));
  return { entries, more, count: countNow - grownSince(range, undone) };
}

/**
 * How many more keys the range has now than at the past revision. Subtracting this from the present
 * count gives the past count, without visiting the unchanged keys.
 */
function grownSince(range: KeyRange, undone: Undone | undefined): number {
  let grown = 0;
  for (const [, { before, isThere }] of undone?.keys.within(range) ?? []) {
    grown += Number(isThere) - Number(before !== undefined);
  }
  return grown;
}

type KeyedRecord = readonly [key: string, record: Uint8Array];

function* newestRecords({ entries }: Tables, range: KeyRange): Iterable<KeyedRecord> {
  if (isEmpty(range)) return;
  for (const { key, value } of entries.getRange(bounds(range))) yield [key, value];
}

/** Merges the newest records of unchanged keys with the past records of changed ones. */
function* pastRecords(tables: Tables, range: KeyRange, { keys }: Undone): Iterable<KeyedRecord> {
  const changed = keys.within(range)[Symbol.iterator]();
  let next = changed.next();
  for (const newest of newestRecords(tables, range)) {
    const [key] = newest;
    // Both sequences are in key order. First yield the changed keys that precede this one.
    for (; !next.done && next.value[0] < key; next = changed.next()) yield* pastRecord(next.value);
    if (next.done || next.value[0] !== key) yield newest;
  }
  for (; !next.done; next = changed.next()) yield* pastRecord(next.value);
}

/** The past record of a changed key, as a list that is empty if the key did not exist then. */
function pastRecord([key, { before }]: [string, Changed]): KeyedRecord[] {
  return before ? [[key, before]] : [];
}

/** LMDB has no empty key, and none of our keys sorts below a space. */
function bounds({ start, end }: KeyRange): { start: string; end: string } {
  return { start: start === "" ? " " : start, end };
}

function isEmpty({ start, end }: KeyRange): boolean {
  return end <= start || end <= " ";
}
