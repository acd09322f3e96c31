/**
 * Reads ranges of any size page by page, at about the price of the returned entries.
 *
 * On etcd a read costs all keys between its ends, whatever its limit, because its index visits each
 * of them to count them. So a read for a page of a long list must not extend to the list's end. It
 * covers a *stretch* after its start, and longer ones follow until the page is full or the range
 * ends.
 *
 * A stretch is measured in characters, so it works for every kind of key: its end is its start with
 * the character at one column raised by some steps. From `a/1234`, two steps at column 3 end at
 * `a/14`. The previous page shows how long the next stretch should be. For a first page, which
 * usually continues another reader's, the length is guessed from its start key. If a stretch finds
 * nothing, the next one uses a column further left. All this affects only the cost of reads.
 *
 * Entries differ in size by a factor of ten thousand. So after large ones, the next read asks for
 * fewer: nothing else on the connection has to wait long behind an answer, and a slow link delivers
 * each in time.
 *
 * At first nobody knows where the entries of a range begin, so the first page from its start costs
 * the whole range, once per program; then the position is remembered while the range is long.
 */
import { remember } from "../base/collections/remember.ts";
import { PAGE_BYTES, RANGE_LIMIT_MAX } from "./limits.ts";
import { PassingStore } from "./passing-store.ts";
import { afterKey, type KeyRange, prefixEnd } from "./range.ts";
import type { Entry, RangeOptions, RangePage, Store } from "./store.ts";
import { HistoryLostError } from "./store-errors.ts";

/** A source of pages: a store, or a {@link PageReader} on one. */
export type RangeSource = Pick<Store, "range">;

/** The length of a read: a number of steps of the character at `column`, counted from 0. */
interface Stretch {
  readonly column: number;
  readonly steps: number;
  /**
   * The column is a guess near the end of a key that may be long and random. While such a stretch
   * finds nothing, its column moves left by two instead of one.
   */
  readonly isGuess?: boolean;
}

/**
 * The steps of a new stretch. Its start key lies somewhere within the first step, so it takes two
 * steps to cover a whole one.
 */
const STEPS_FIRST = 2;
/** Below this share of the wanted entries, the next stretch uses a column further left. */
const SPARSE_SHARE = 1 / 8;
/** Target size of one read, once the size of entries is known, and its least number of entries. */
const READ_BYTES = 4_194_304;
const READ_ENTRIES_MIN = 8;
/** Most range starts remembered per store. */
const FIRST_PAGES_MAX = 1_000;

/** The last key of a range's first page, by the start of the range. */
const firstPagesOf = new WeakMap<RangeSource, Map<string, string>>();

/** Reads the pages of one list, one after the other. */
export class PageReader implements RangeSource {
  readonly #store: RangeSource;
  readonly #firstPages: Map<string, string>;
  /** A stretch that holds about as much as the last page. */
  #stretch: Stretch | undefined;
  /** Most entries for the next read, judging by the size of the last ones. */
  #entriesMax = RANGE_LIMIT_MAX;

  constructor(store: RangeSource) {
    this.#store = store;
    const origin = store instanceof PassingStore ? store.origin : store;
    this.#firstPages = firstPagesOf.get(origin) ?? new Map();
    firstPagesOf.set(origin, this.#firstPages);
  }

  /**
   * Returns the same page as `Store.range`, except that a page of very large entries may be shorter
   * and report that there is more. Has no `count`, which would visit the whole range.
   */
  async range(range: KeyRange, options: Omit<RangeOptions, "count"> = {}): Promise<RangePage> {
    try {
      return await this.#read(range, options);
    } catch (error) {
      // The reads took so long that the revision of the first one has been compacted.
      if (options.revision !== undefined || !(error instanceof HistoryLostError)) throw error;
      return this.#store.range(range, options);
    }
  }

  async #read(
    { start, end }: KeyRange,
    { limit = RANGE_LIMIT_MAX, revision, keysOnly }: Omit<RangeOptions, "count">,
  ): Promise<RangePage> {
    const entries: Entry[] = [];
    // If a first page was read from this start before, its last key shows where the entries are.
    const knownPageEnd = this.#firstPages.get(start);
    let stretch = knownPageEnd === undefined ? this.#stretchAt(start) : firstStretch(knownPageEnd);
    let stretchEnd = endOf(knownPageEnd ?? start, stretch, end);
    // A stretch up to `end` costs the whole range. The next read avoids that by `#remember`.
    const isOneStretch = stretchEnd === end;
    let asOf = revision === undefined ? {} : { revision };
    let bytes = 0;
    let readStart = start;
    for (;;) {
      // At least one, because finding out whether there is more takes an entry.
      const wanted = Math.max(1, limit - entries.length);
      const readLimit = Math.min(wanted, this.#entriesMax);
      const options = { limit: readLimit, ...asOf, ...(keysOnly && { keysOnly }) };
      const read = await this.#store.range({ start: readStart, end: stretchEnd }, options);
      entries.push(...read.entries);
      bytes += this.#measureAndAdapt(read.entries);
      // All further reads use the same revision, so that the page is consistent.
      asOf = { revision: read.revision };
      const last = read.entries.at(-1);
      // The stretch has more entries and the page is not full: continue within the stretch.
      if (read.more && last && entries.length < limit && bytes < PAGE_BYTES) {
        readStart = afterKey(last.key);
        continue;
      }
      const more = read.more || entries.length > limit;
      // The page is complete if it is full or the range has ended. Otherwise read the next stretch.
      if (more || stretchEnd === end) {
        // A range that fits into one page is forgotten, because it is cheaper to read at once.
        const isWorthRemembering = knownPageEnd !== undefined || (more && isOneStretch);
        if (isWorthRemembering) this.#remember(start, more ? entries.at(-1) : undefined);
        entries.splice(limit);
        this.#stretch = stretchOver(entries) ?? this.#stretch;
        return { entries, more, revision: read.revision };
      }
      readStart = stretchEnd;
      stretch = nextStretch(stretch, readStart, read.entries.length / wanted);
      stretchEnd = endOf(readStart, stretch, end);
    }
  }

  /** The previous page's stretch, unless `start` is so short that it is another sort of key. */
  #stretchAt(start: string): Stretch {
    const previous = this.#stretch;
    return previous && previous.column <= start.length ? previous : firstStretch(start);
  }

  /** Returns the size of the entries, and adapts the next read to it. */
  #measureAndAdapt(entries: readonly Entry[]): number {
    let bytes = 0;
    for (const { key, value } of entries) bytes += key.length + value.byteLength;
    if (entries.length > 0) {
      const fitting = Math.floor((READ_BYTES * entries.length) / bytes);
      this.#entriesMax = Math.min(RANGE_LIMIT_MAX, Math.max(READ_ENTRIES_MIN, fitting));
    }
    return bytes;
  }

  #remember(start: string, last: Entry | undefined): void {
    if (last) remember(this.#firstPages, start, last.key, FIRST_PAGES_MAX);
    else this.#firstPages.delete(start);
  }
}

/** The end key of a stretch that starts at `anchor`, but no later than the range's `end`. */
function endOf(anchor: string, { column, steps }: Stretch, end: string): string {
  const head = anchor.slice(0, column).padEnd(column, "0");
  const from = anchor[column] ?? "0";
  const last = ["9", "Z", "z"].find((each) => from <= each) ?? "";
  const code = from.charCodeAt(0) + steps;
  // After the last digit or letter, the character before it moves on by one.
  const to = code <= last.charCodeAt(0) ? head + String.fromCharCode(code) : prefixEnd(head);
  return to > anchor && to < end ? to : end;
}

/** The stretch after one that ended at `to` and returned this share of the wanted entries. */
function nextStretch({ column, steps, isGuess }: Stretch, to: string, found: number): Stretch {
  // The stretch was cut short at the last digit or letter, so its result says little.
  if (to.length <= column) return { column, steps: STEPS_FIRST };
  if (found >= SPARSE_SHARE) return { column, steps: steps * 2 };
  const jumped = isGuess === true && found === 0;
  return { column: Math.max(0, column - (jumped ? 2 : 1)), steps: STEPS_FIRST, isGuess: jumped };
}

/**
 * Guesses the first stretch after a key. If the key contains a time, as a ULID or as 13 digits of
 * milliseconds, the column is a digit of that time, and the stretch covers some 30 or 100 ms. A
 * column further right would be useless, because a random text or another name follows the time.
 */
function firstStretch(key: string): Stretch {
  const ulid = /[0-9A-Z]{26}/.exec(key);
  const millis = /\/\d{13}\//.exec(key);
  // The 9th character of a ULID counts 32 ms, and the 11th digit after the slash 100 ms.
  if (ulid) return { column: ulid.index + 8, steps: STEPS_FIRST };
  if (millis) return { column: millis.index + 11, steps: STEPS_FIRST };
  return { column: Math.max(0, key.length - 5), steps: STEPS_FIRST, isGuess: true };
}

/** A stretch that holds about as much as this page, unless the page is too short to tell. */
function stretchOver(entries: readonly Entry[]): Stretch | undefined {
  if (entries.length < 3) return undefined;
  const keyAt = (index: number) => entries.at(index)?.key ?? "";
  const [first, middle, last] = [keyAt(0), keyAt(entries.length >> 1), keyAt(-1)];
  // Measures the half whose keys have more in common, because the other may contain a large gap.
  const isFirstHalfDenser = commonLength(first, middle) > commonLength(middle, last);
  const [one, other] = isFirstHalfDenser ? [first, middle] : [middle, last];
  const column = commonLength(one, other);
  const steps = other.charCodeAt(column) - (one.charCodeAt(column) || 0);
  // Two halves, and one more step because a stretch starts somewhere within its first.
  return { column, steps: 2 * steps + 1 };
}

function commonLength(one: string, other: string): number {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length += 1;
  return length;
}
