/**
 * Supports reads of a past revision in the embedded store, which holds only the present entries and
 * a log of changes. Each logged change includes the entry as it was before. So the first change of
 * a key after a revision shows what the key held at that revision.
 */
import { OrderedMap } from "../memory/ordered-map.ts";
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { decodeHistory, historyKey, logRevision } from "./records.ts";
import type { Tables } from "./tables.ts";

/** Estimated memory overhead of one changed key, in addition to its text and its record. */
const KEY_OVERHEAD_BYTES = 100;

/** A key that has changed since a revision. */
export interface Changed {
  /** The key's encoded entry at that revision; `undefined` if the key did not exist. */
  readonly before: Uint8Array | undefined;
  /** Whether the key exists after the last change that has been scanned. */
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
  /** The log has been scanned up to and including this revision. */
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
      // Stops only between revisions, because one revision may have several log records.
      if (revision !== this.#scannedTo && bytes >= bytesMax) return false;
      this.#scannedTo = revision;
      bytes += value.byteLength;
      this.#add(value);
      if (!this.#isSingleKey || this.keys.size === 0) continue;
      // The only key's old entry has been found, so later calls need not scan either.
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
      this.bytes += KEY_OVERHEAD_BYTES + key.length + (before?.byteLength ?? 0);
    }
  }
}
