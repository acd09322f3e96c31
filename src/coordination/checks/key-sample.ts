/**
 * Reads the keys of a range, without their values, for the periodic check that looks for lost watch
 * events. The check compares the result with what the delivered events predict.
 *
 * `sampleKeys` reads one page, and `listKeys` reads the whole range. Both can read as of an earlier
 * revision, and both summarize the range as a count and, if possible, a checksum.
 */
import { hash } from "../../base/values/hash.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, type KeyRange } from "../../store/range.ts";
import type { Entry, RangeOptions, Revision, Store } from "../../store/store.ts";

type Key = Pick<Entry, "key" | "modRevision">;

/** A fixed-size summary of all keys of a range. */
export interface KeySum {
  readonly count: number;
  /** The XOR of the hashes of all keys; `undefined` unless all keys were read. */
  readonly checksum: number | undefined;
}

/** Some keys of a range at one revision, with the count and checksum of the whole range. */
export interface KeySample extends KeySum {
  readonly entries: readonly Key[];
  readonly revision: Revision;
}

/**
 * Reads the first `limit` keys. If the range has more, the returned count is exact only with the
 * option `count`; otherwise it is one more than the number of keys read.
 */
export async function sampleKeys(
  store: Store,
  range: KeyRange,
  { revision, ...options }: Pick<RangeOptions, "limit" | "count"> & AtRevision,
): Promise<KeySample> {
  if (revision === 0) return NO_KEYS;
  const page = await store.range(range, { ...options, ...keysAt(revision) });
  const count = page.count ?? page.entries.length + Number(page.more);
  return { ...page, count, checksum: page.more ? undefined : checksumOf(page.entries) };
}

/** Reads all keys for the count and checksum, but returns only those written after `after`. */
export async function listKeys(
  store: Store,
  range: KeyRange,
  { after, revision }: { readonly after: Revision } & AtRevision,
): Promise<KeySample> {
  if (revision === 0) return NO_KEYS;
  const reader = new PageReader(store);
  const entries: Key[] = [];
  let count = 0;
  let checksum = 0;
  let page = await reader.range(range, keysAt(revision));
  for (;;) {
    count += page.entries.length;
    checksum ^= checksumOf(page.entries);
    for (const { key, modRevision } of page.entries) {
      if (modRevision > after) entries.push({ key, modRevision });
    }
    const last = page.entries.at(-1);
    if (!page.more || !last) return { entries, count, checksum, revision: page.revision };
    page = await reader.range({ start: afterKey(last.key), end: range.end }, keysAt(page.revision));
  }
}

interface AtRevision {
  /** Default: the newest. */
  readonly revision?: Revision | undefined;
}

/** Every range is empty at revision 0, before the first write. */
const NO_KEYS: KeySample = { entries: [], count: 0, checksum: 0, revision: 0 };

function keysAt(revision: Revision | undefined): RangeOptions {
  return { keysOnly: true, ...(revision && { revision }) };
}

function checksumOf(entries: readonly Key[]): number {
  return entries.reduce((sum, { key }) => sum ^ hash(key), 0);
}
