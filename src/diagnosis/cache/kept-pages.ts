/** The pages that a `ReadCache` has read, and what follows from them. No I/O. */
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { inRange, sizeOf } from "../../store/range.ts";
import type { Entry, KeyRange, RangeOptions, RangePage, WatchEvent } from "../../store/store.ts";

const BYTES_MAX = 67_108_864;
/** What a page and an entry count besides their values. This also bounds their numbers. */
const OVERHEAD_BYTES = { page: 2_048, entry: 256 };
/** From this average size on, values cost much more than their keys. */
const LARGE_BYTES = 1_024;
/** A page is dropped after this many rounds without use. */
const UNUSED_ROUNDS_MAX = 3;

/** A read and its answer. */
interface Kept {
  readonly range: KeyRange;
  readonly options: RangeOptions;
  /** Its revision is the first at which it is known to be right. */
  page: RangePage;
  /** Whether every change since that revision has been applied to it. */
  isCurrent: boolean;
  unusedRounds: number;
}

/** Up to 64 MiB of pages. When it is full, further pages are not kept. */
export class KeptPages {
  readonly #all = new Set<Kept>();
  /** By the start and by the end of their range, because the other may move with the time. */
  readonly #byBound = new Map<string, Set<Kept>>();
  #bytes = 0;

  /** The answer to a read, if a current page has it. */
  answer(range: KeyRange, options: RangeOptions): RangePage | undefined {
    for (const kept of [...this.#at(range.start), ...this.#at(range.end)]) {
      const page = kept.isCurrent && answerFrom(kept, range, options);
      if (!page) continue;
      kept.unusedRounds = 0;
      return page;
    }
    return undefined;
  }

  /** The entries that such a read has returned before, if they are large. They may be outdated. */
  largeEntries(range: KeyRange, { limit }: RangeOptions): readonly Entry[] | undefined {
    const isAlike = (kept: Kept) =>
      kept.options.limit === limit &&
      !kept.options.keysOnly &&
      contains(kept.range, range) &&
      inRange(range, kept.page.entries.at(-1)?.key ?? "");
    return this.#at(range.end).findLast((kept) => isAlike(kept) && isLarge(kept.page))?.page
      .entries;
  }

  /** Keeps an answer. One that is not current is of use only for its large values. */
  keep(range: KeyRange, options: RangeOptions, page: RangePage, isCurrent: boolean): void {
    const isWithheld = page.more && page.entries.length === 0;
    if (isWithheld || !(isCurrent || isLarge(page))) return;
    for (const kept of this.#at(range.start)) {
      if (!kept.isCurrent && isSameRead(kept, range, options)) this.#drop(kept);
    }
    if (this.#bytes + weightOf(page) > BYTES_MAX) return;
    const kept = { range, options, page, isCurrent, unusedRounds: 0 };
    this.#bytes += weightOf(page);
    this.#all.add(kept);
    for (const bound of [range.start, range.end]) {
      this.#byBound.set(bound, (this.#byBound.get(bound) ?? new Set()).add(kept));
    }
  }

  /** A new value replaces the old one. A new or deleted key outdates the pages of its range. */
  apply(event: WatchEvent): void {
    for (const kept of this.#all) {
      if (!kept.isCurrent || !inRange(kept.range, event.key)) continue;
      // A page has the event's own revision after an earlier event of the same commit.
      if (event.modRevision < kept.page.revision) continue;
      if (event.type === "put" && event.entry.version > 1) this.#replace(kept, event.entry);
      else kept.isCurrent = false;
    }
  }

  /** Changes are no longer applied. */
  outdate(): void {
    for (const kept of this.#all) kept.isCurrent = false;
  }

  /** Drops the pages that the last rounds have not used. */
  beginRound(): void {
    for (const kept of this.#all) {
      kept.unusedRounds += 1;
      if (kept.unusedRounds > UNUSED_ROUNDS_MAX) this.#drop(kept);
    }
  }

  #replace(kept: Kept, entry: Entry): void {
    const { entries } = kept.page;
    const index = entries.findIndex(({ key }) => key === entry.key);
    const old = entries[index];
    if (!old) return;
    kept.page = { ...kept.page, entries: entries.with(index, entry), revision: entry.modRevision };
    this.#bytes += entry.value.byteLength - old.value.byteLength;
    if (this.#bytes > BYTES_MAX) this.#drop(kept);
  }

  #at(bound: string): Kept[] {
    return [...(this.#byBound.get(bound) ?? [])];
  }

  #drop(kept: Kept): void {
    this.#all.delete(kept);
    this.#bytes -= weightOf(kept.page);
    for (const bound of [kept.range.start, kept.range.end]) {
      const others = this.#byBound.get(bound);
      others?.delete(kept);
      if (others?.size === 0) this.#byBound.delete(bound);
    }
  }
}

function answerFrom(kept: Kept, range: KeyRange, options: RangeOptions): RangePage | undefined {
  const { page } = kept;
  const { limit = RANGE_LIMIT_MAX, revision = page.revision, count, keysOnly } = options;
  if (revision < page.revision || !contains(kept.range, range)) return undefined;
  if (kept.options.keysOnly && !keysOnly) return undefined;
  if (isSameRead(kept, range, options)) return page;

  const found = page.entries.filter(({ key }) => inRange(range, key));
  const entries = found.slice(0, limit);
  const hasAll = !page.more || range.end <= (page.entries.at(-1)?.key ?? "");
  if (hasAll) {
    return { entries, revision, more: found.length > limit, ...(count && { count: found.length }) };
  }
  const isFull = found.length >= limit && range.end === kept.range.end;
  return isFull && !count ? { entries, revision, more: true } : undefined;
}

function isSameRead(kept: Kept, { start, end }: KeyRange, { limit, count }: RangeOptions): boolean {
  const isSameRange = kept.range.start === start && kept.range.end === end;
  return isSameRange && kept.options.limit === limit && kept.options.count === count;
}

function contains(outer: KeyRange, inner: KeyRange): boolean {
  return outer.start <= inner.start && inner.end <= outer.end;
}

function isLarge({ entries }: RangePage): boolean {
  return sizeOf(entries) > LARGE_BYTES * entries.length;
}

function weightOf({ entries }: RangePage): number {
  return OVERHEAD_BYTES.page + OVERHEAD_BYTES.entry * entries.length + sizeOf(entries);
}
