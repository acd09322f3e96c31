import { type Clock, nextTurn } from "../../base/time/clock.ts";
import { isSingleKey, prefixRange, unlessTooLarge } from "../range.ts";
import type { RangeOptions, RangePage, Revision } from "../store.ts";
import { storedRevision } from "./change.ts";
import { type PastQuery, type RangeQuery, readEntry, readRange, requireKnown } from "./reading.ts";
import type { Tables } from "./tables.ts";
import { Undone } from "./undone.ts";

/** Size of the log that one step reads: about 10 ms. */
const STEP_BYTES = 1_048_576;

/** Most memory that the cache of changes may take. */
const CACHE_BYTES_MAX = 134_217_728;
/** The cache is cleared this long after the last scan of the log. */
const CACHE_MS = 30_000;

/**
 * Serves the range reads of the embedded store, both of the present and of past revisions.
 *
 * LMDB holds only the present entries, and a log of changes. A past state is computed from the
 * present one by undoing all later changes. An `Undone` collects these changes for one revision.
 *
 * Most reads are answered at once by `readRange`. If there are too many later changes for that,
 * this class scans the log in short steps that do not block the event loop, and then reads again. A
 * caller that inspects the past often reads hundreds of ranges at one revision, so the scan covers
 * all keys, and its result is cached for a while. If the result takes too much memory, each read
 * scans for its own range only.
 */
export class Past {
  readonly #read: <T>(read: (tables: Tables) => T) => T;
  readonly #clock: Clock;
  readonly #cacheBytesMax: number;
  /** The cache, most recently used first. */
  #cache: readonly Undone[] = [];
  /** Revisions whose later changes proved too large for the cache. */
  readonly #uncachedRevisions = new Set<Revision>();
  #cancelExpiry = (): void => {};

  /** `read` runs its argument on one consistent snapshot of the tables. */
  constructor(
    read: <T>(read: (tables: Tables) => T) => T,
    clock: Clock,
    cacheBytesMax: number = CACHE_BYTES_MAX,
  ) {
    this.#read = read;
    this.#clock = clock;
    this.#cacheBytesMax = cacheBytesMax;
  }

  /** One page of a range, now or at a past revision, as specified by `Store.range`. */
  async range(query: RangeQuery, options?: RangeOptions): Promise<RangePage> {
    let undone = this.#cache.find(({ revision }) => revision === query.revision);
    // Yields to the event loop, which hundreds of cached reads in a row would otherwise block.
    if (undone) await nextTurn(this.#clock);
    for (;;) {
      const found = this.#read((tables) => readRange(tables, query, undone));
      // `readRange` returns either the page, or the query if the log must be scanned first.
      if ("entries" in found) return unlessTooLarge(found, options);
      undone = await this.#undoneFor(found);
    }
  }

  /**
   * Scans the log for the changes since the query's revision. Changes that are committed after the
   * scan are added by `readRange`.
   */
  async #undoneFor(query: PastQuery): Promise<Undone> {
    const { revision } = query;
    const undone = this.#findOrCreate(query);
    while (!this.#read((tables) => scanStep(tables, undone))) {
      if (undone.bytes > this.#cacheBytesMax && this.#cache.includes(undone)) {
        this.#uncachedRevisions.add(revision);
        this.#cache = this.#cache.filter((each) => each !== undone);
        return this.#undoneFor(query);
      }
      await nextTurn(this.#clock);
    }
    this.#trim();
    return undone;
  }

  close(): void {
    this.#cancelExpiry();
    this.#cache = [];
    this.#uncachedRevisions.clear();
  }

  /** Chooses what to scan for: all keys, to be cached, or only the keys of this query. */
  #findOrCreate({ range, revision, count }: PastQuery): Undone {
    const cached = this.#cache.find((each) => each.revision === revision);
    const isOneEntry = isSingleKey(range) && !count;
    // For one existing key, such as a heartbeat, the scan can stop at its first change.
    const keyExists = () => this.#read((tables) => readEntry(tables, range.start)) !== undefined;
    if (!cached && isOneEntry && keyExists()) return new Undone(revision, range, true);
    if (this.#uncachedRevisions.has(revision)) return new Undone(revision, range);
    const undone = cached ?? new Undone(revision, prefixRange(""));
    this.#cache = [undone, ...this.#cache.filter((each) => each !== undone)];
    return undone;
  }

  /** Evicts the least recently used, and clears the cache once nobody reads the past. */
  #trim(): void {
    let bytes = 0;
    this.#cache = this.#cache.filter((each, index) => {
      bytes += each.bytes;
      return index === 0 || bytes <= this.#cacheBytesMax;
    });
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.after(CACHE_MS, () => this.close());
  }
}

/** Scans the next piece of the log. Returns whether the scan has reached the newest revision. */
function scanStep(tables: Tables, undone: Undone): boolean {
  requireKnown(tables, undone.revision);
  return undone.walk(tables, storedRevision(tables), STEP_BYTES);
}
