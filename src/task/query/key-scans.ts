/** Reads the keys of a range without their values: all of them, the first, or the last. */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { type Clock, nextTurn } from "../../base/time/clock.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn, type KeyRange, pagesOf, prefixEnd } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";

/** {@link lastKeys} reads this many more keys than it needs, rather than count again. */
const SPARE_KEYS = 32;

/** Where keys are read. */
export interface ScanSource {
  readonly store: Store;
  readonly clock: Clock;
}

/** A range whose keys are sorted by a time. */
export interface TimedRange extends KeyRange {
  /** The text that sorts just before the keys of this millisecond. */
  floorAt(ms: number): string;
  timeOf(key: string): number;
  /** The latest time of a key. Default: now. */
  readonly lastMs?: number;
}

/** The keys of a range, in pages of at most `limit`. They are not of one revision. */
export async function* keyPages(
  { store, clock }: ScanSource,
  range: KeyRange,
  limit: number = RANGE_LIMIT_MAX,
): AsyncGenerator<readonly Entry[], void> {
  const options = { keysOnly: true, limit: Math.min(limit, RANGE_LIMIT_MAX) };
  for await (const { entries, more } of pagesOf(new PageReader(store), range, options)) {
    yield entries;
    // An embedded store answers without a turn of the event loop, which other work needs.
    if (more) await nextTurn(clock);
  }
}

/** At least the first `count` keys of a range, if it has that many. */
export async function firstKeys(
  source: ScanSource,
  range: KeyRange,
  count: number,
): Promise<Entry[]> {
  const found: Entry[] = [];
  for await (const entries of keyPages(source, range, count)) {
    if (found.push(...entries) >= count) break;
  }
  return found;
}

/** At least `count` keys from one end of a range, ascending, and in whole milliseconds. */
export async function keysAtEnd(
  source: ScanSource,
  range: TimedRange,
  count: number,
  isLast: boolean,
): Promise<Entry[]> {
  if (isLast) return lastKeys(source, range, count);
  const first = await firstKeys(source, range, count);
  const last = first.length < count ? undefined : first.at(-1)?.key;
  if (last === undefined) return first;
  const rest = { start: afterKey(last), end: range.floorAt(range.timeOf(last) + 1) };
  for await (const page of pagesOf(source.store, rest, { keysOnly: true }))
    first.push(...page.entries);
  return first;
}

/**
 * At least the last `count` keys of a range, in ascending order and from the start of a
 * millisecond. Stores read only forwards, so this first bisects the time, by counts.
 */
export async function lastKeys(
  source: ScanSource,
  range: TimedRange,
  count: number,
): Promise<Entry[]> {
  const { store, clock } = source;
  const since = (ms: number) => ({ start: range.floorAt(ms), end: range.end });
  const head = await store.range(range, { limit: 1, keysOnly: true, count: true });
  const [first] = head.entries;
  if (!first) return [];
  const { lastMs = clock.now() } = range;
  let [from, until, left] = [range.timeOf(first.key), lastMs + 1, head.count ?? 0];
  // The time may be empty for long before its end, so the steps are larger until they meet a key.
  for (let parts = 16; left > count + SPARE_KEYS && until - from > 1;) {
    const middle = from + Math.ceil((until - from) / parts);
    const later = await countIn(store, since(middle));
    if (later > 0) parts = 2;
    if (later < count) until = middle;
    else [from, left] = [middle, later];
  }
  return firstKeys(source, since(from), Infinity);
}

/** The items whose ranges have a key, at one read each. */
export async function withEntries<Item>(
  store: Store,
  items: readonly Item[],
  rangeOf: (item: Item) => KeyRange,
): Promise<Item[]> {
  const readHead = (item: Item) => store.range(rangeOf(item), { limit: 1, keysOnly: true });
  const heads = await mapConcurrent(items, readHead);
  return items.filter((_, index) => heads[index]?.entries.length);
}

/** The distinct results of `prefixOf` for the keys of a range, at one read each. */
export async function prefixesIn(
  store: Store,
  { start, end }: KeyRange,
  prefixOf: (key: string) => string,
): Promise<string[]> {
  const found: string[] = [];
  for (let from = start; from < end;) {
    const { entries } = await store.range({ start: from, end }, { limit: 1, keysOnly: true });
    const [entry] = entries;
    if (!entry) break;
    found.push(prefixOf(entry.key));
    from = prefixEnd(prefixOf(entry.key));
  }
  return found;
}
