import { type Clock, nextTurn } from "../../base/time/clock.ts";
import { keyRange, prefixRange, unlessTooLarge } from "../range.ts";
import type { RangeOptions, RangePage, Revision } from "../store.ts";
import { storedRevision } from "./change.ts";
import { type PastQuery, type RangeQuery, readEntry, readRange, requireKnown } from "./reading.ts";
import type { Tables } from "./tables.ts";
import { Undone } from "./undone.ts";

/** Size of the log that one step reads: about 10 ms. */
const STEP_BYTES = 1_048_576;

/** Most memory for the changes since past revisions, and how long it is kept without any read. */
const HELD_BYTES_MAX = 134_217_728;
const HELD_MS = 30_000;

/**
 * # Reading ranges, also of the past
 *
 * A past state is the present one with all later changes undone. A view of the past reads hundreds
 * of ranges at one revision. So the log since then is scanned once for all of them, in short steps
 * that do not block the event loop. The changes found (`Undone`) are cached for a while. If they
 * take too much memory, each read scans for its own range only.
 */
export class Past {
  readonly #read: <T>(read: (tables: Tables) => T) => T;
  readonly #clock: Clock;
  readonly #heldBytesMax: number;
  /** The cache, most recently used first. */
  #cache: readonly Undone[] = [];
  readonly #uncachedRevisions = new Set<Revision>();
  #cancelExpiry = (): void => {};

  /** `read` calls a function within a snapshot. */
  constructor(
    read: <T>(read: (tables: Tables) => T) => T,
    clock: Clock,
    heldBytesMax: number = HELD_BYTES_MAX,
  ) {
    this.#read = read;
    this.#clock = clock;
    this.#heldBytesMax = heldBytesMax;
  }

  /** One page of a range, now or at a past revision, as specified by `Store.range`. */
  async range(query: RangeQuery, options?: RangeOptions): Promise<RangePage> {
    let undone = this.#cache.find(({ revision }) => revision === query.revision);
    // Yields, or the hundreds of cached reads of a view would block the event loop.
    if (undone) await nextTurn(this.#clock);
    for (;;) {
      const found = this.#read((tables) => readRange(tables, query, undone));
      if ("entries" in found) return unlessTooLarge(found, options);
      undone = await this.#undoneFor(found);
    }
  }

  /** Collects the changes since the query's revision. The read itself adds the newest ones. */
  async #undoneFor(query: PastQuery): Promise<Undone> {
    const { revision } = query;
    const undone = this.#findOrCreate(query);
    while (!this.#read((tables) => scanStep(tables, undone))) {
      if (undone.bytes > this.#heldBytesMax && this.#cache.includes(undone)) {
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

  #findOrCreate({ range, revision, count }: PastQuery): Undone {
    const cached = this.#cache.find((each) => each.revision === revision);
    const isKey = range.end === keyRange(range.start).end && !count;
    // For one existing key, such as a heartbeat, the scan can stop at its first change.
    const keyExists = () => this.#read((tables) => readEntry(tables, range.start)) !== undefined;
    if (!cached && isKey && keyExists()) return new Undone(revision, range, true);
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
      return index === 0 || bytes <= this.#heldBytesMax;
    });
    this.#cancelExpiry();
    this.#cancelExpiry = this.#clock.after(HELD_MS, () => this.close());
  }
}

function scanStep(tables: Tables, undone: Undone): boolean {
  requireKnown(tables, undone.revision);
  return undone.walk(tables, storedRevision(tables), STEP_BYTES);
}
