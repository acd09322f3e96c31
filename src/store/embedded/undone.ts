import { OrderedMap } from "../memory/ordered-map.ts";
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { decodeHistory, historyKey, logRevision } from "./records.ts";
import type { Tables } from "./tables.ts";

/** What a changed key costs beside its text and its record. */
const KEY_BYTES = 100;

/** A key that has changed since a revision. */
export interface Changed {
  /** Its record at that revision; `undefined` if it was absent. */
  readonly before: Uint8Array | undefined;
  /** Whether it is there now. */
  isThere: boolean;
}

/**
 * The keys of a range that have changed since a revision, found by walking through the log. A read
 * of that revision undoes these changes.
 */
export class Undone {
  readonly revision: Revision;
  readonly range: KeyRange;
  readonly keys: OrderedMap<Changed> = new OrderedMap();
  /** Memory that the keys take, roughly. */
  bytes = 0;
  #scannedTo: Revision;
  readonly #isSingleKey: boolean;

  /** With `isSingleKey`, the walk stops at the key's first change. */
  constructor(revision: Revision, range: KeyRange, isSingleKey = false) {
    this.revision = revision;
    this.range = range;
    this.#scannedTo = revision;
    this.#isSingleKey = isSingleKey;
  }

  /** Reads about `bytesMax` more of the log, in a snapshot. Returns whether it reached `newest`. */
  walk({ log }: Tables, newest: Revision, bytesMax: number): boolean {
    if (this.#scannedTo >= newest) return true;
    const rest = { start: historyKey(this.#scannedTo + 1, 0), end: historyKey(newest + 1, 0) };
    let bytes = 0;
    for (const { key, value } of log.getRange(rest)) {
      const revision = logRevision(key);
      // A revision may have several records.
      if (revision !== this.#scannedTo && bytes >= bytesMax) return false;
      this.#scannedTo = revision;
      bytes += value.byteLength;
      this.#add(value);
      if (!this.#isSingleKey || this.keys.size === 0) continue;
      this.#scannedTo = Number.POSITIVE_INFINITY;
      return true;
    }
    this.#scannedTo = newest;
    return true;
  }

  #add(record: Uint8Array): void {
    for (const [key, entry, isThere] of decodeHistory(record, this.range, "before")) {
      const known = this.keys.get(key);
      if (known) {
        known.isThere = isThere;
        continue;
      }
      // Copied, because it is a view of the whole log record.
      const before = entry && Buffer.from(entry);
      this.keys.set(key, { before, isThere });
      this.bytes += KEY_BYTES + key.length + (before?.byteLength ?? 0);
    }
  }
}
