/** The reads by which a check learns the keys of a range. They ask for no values. */
import { hash } from "../../base/values/hash.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, type KeyRange } from "../../store/range.ts";
import type { Entry, RangeOptions, Revision, Store } from "../../store/store.ts";

type Key = Pick<Entry, "key" | "modRevision">;

/** A fixed-size summary of all keys of a range. */
export interface KeySum {
  readonly count: number;
  /** The exclusive or of their hashes, if all of them were read. */
  readonly checksum: number | undefined;
}

/** Some keys of a range at one revision, and the sum of all. */
export interface KeySample extends KeySum {
  readonly entries: readonly Key[];
  readonly revision: Revision;
}

/** The first keys. Without `count`, a count above the limit only means that there are more. */
export async function sampleKeys(
  store: Store,
  range: KeyRange,
  { revision, ...options }: Pick<RangeOptions, "limit" | "count"> & At,
): Promise<KeySample> {
  if (revision === 0) return NO_KEYS;
  const page = await store.range(range, { ...options, ...keysAt(revision) });
  const count = page.count ?? page.entries.length + Number(page.more);
  return { ...page, count, checksum: page.more ? undefined : checksumOf(page.entries) };
}

/** Reads all keys. The sample keeps those that were written after `after`. */
export async function listKeys(
  store: Store,
  range: KeyRange,
  { after, revision }: { readonly after: Revision } & At,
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

interface At {
  /** Default: the newest. */
  readonly revision?: Revision | undefined;
}

const NO_KEYS: KeySample = { entries: [], count: 0, checksum: 0, revision: 0 };

function keysAt(revision: Revision | undefined): RangeOptions {
  return { keysOnly: true, ...(revision && { revision }) };
}

function checksumOf(entries: readonly Key[]): number {
  return entries.reduce((sum, { key }) => sum ^ hash(key), 0);
}
