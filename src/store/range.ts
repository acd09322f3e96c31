import type { Entry, KeyRange, RangeOptions, RangePage, Store } from "./store.ts";

export type { KeyRange };

/** Sorts after every valid key. */
const LAST = "\x7f";

const NO_VALUE = new Uint8Array();

/** All keys that begin with `prefix`; with an empty prefix, all keys. */
export function prefixRange(prefix: string): KeyRange {
  return { start: prefix, end: prefixEnd(prefix) };
}

/** The range that contains only `key`. */
export function keyRange(key: string): KeyRange {
  return { start: key, end: afterKey(key) };
}

/** Whether the range is that of {@link keyRange}. */
export function isSingleKey({ start, end }: KeyRange): boolean {
  return end.length === start.length + 1 && end.endsWith("\0") && end.startsWith(start);
}

/** The smallest text that sorts after `key`; the next page starts there. */
export function afterKey(key: string): string {
  return `${key}\0`;
}

/** The first text that sorts after everything that begins with `prefix`. */
export function prefixEnd(prefix: string): string {
  if (prefix === "") return LAST;
  const last = prefix.charCodeAt(prefix.length - 1);
  return prefix.slice(0, -1) + String.fromCharCode(last + 1);
}

/** Whether `key` lies in `range`. */
export function inRange(range: KeyRange, key: string): boolean {
  return key >= range.start && key < range.end;
}

/** The keys that lie in both ranges. */
export function overlap(one: KeyRange, other: KeyRange): KeyRange {
  return {
    start: (one.start > other.start ? one : other).start,
    end: (one.end < other.end ? one : other).end,
  };
}

/** The total size of the entries' values, in bytes. */
export function sizeOf(entries: readonly Entry[]): number {
  return entries.reduce((sum, { value }) => sum + value.byteLength, 0);
}

/** An entry as a read with `keysOnly` returns it. */
export function withoutValue(entry: Entry): Entry {
  return { ...entry, value: NO_VALUE };
}

/** The page, without its entries if they exceed `bytesMax` of the options. */
export function unlessTooLarge(page: RangePage, options: RangeOptions | undefined): RangePage {
  const fits = options?.bytesMax === undefined || sizeOf(page.entries) <= options.bytesMax;
  return fits ? page : { ...page, entries: [], more: true };
}

/** How many keys a range has. Visits each of them. */
export async function countIn(store: Store, range: KeyRange): Promise<number> {
  return (await store.range(range, { limit: 1, count: true, keysOnly: true })).count ?? 0;
}

/** All pages of a range, each read with `options` when it is asked for. The first may be empty. */
export async function* pagesOf(
  source: Pick<Store, "range">,
  { start, end }: KeyRange,
  options?: RangeOptions,
): AsyncGenerator<RangePage, void> {
  for (let from = start; ;) {
    const page = await source.range({ start: from, end }, options);
    yield page;
    const last = page.entries.at(-1);
    if (!page.more || !last) return;
    from = afterKey(last.key);
  }
}

/** The first key under each prefix of two segments, such as `failed/mail/`, at one read each. */
export async function firstOfEach(
  source: Pick<Store, "range">,
  { start, end }: KeyRange,
  countMax: number,
): Promise<Entry[]> {
  const found: Entry[] = [];
  for (let from = start; found.length < countMax && from < end;) {
    const [entry] = (await source.range({ start: from, end }, { limit: 1, keysOnly: true }))
      .entries;
    if (!entry) break;
    found.push(entry);
    from = prefixEnd(`${entry.key.split("/", 2).join("/")}/`);
  }
  return found;
}

/** So many ranges are cheaper to compare with each key than a set is to build. */
const SCANNED_MAX = 16;

/**
 * The keys that some revisions have changed, for a process with many watches. Each workflow that
 * waits in memory watches single keys, so comparing all watches with all keys would be quadratic.
 */
export class ChangedKeys {
  readonly #list: () => Iterable<string>;
  #keys: Set<string> | undefined;
  #asked = 0;

  /** `list` is called at most once, and only if there are many watches. */
  constructor(list: () => Iterable<string>) {
    this.#list = list;
  }

  /** False only if no key is in the range. Otherwise the caller has to compare the keys itself. */
  mayTouch(range: KeyRange): boolean {
    this.#asked += 1;
    if (this.#asked <= SCANNED_MAX || !isSingleKey(range)) return true;
    this.#keys ??= new Set(this.#list());
    return this.#keys.has(range.start);
  }
}
