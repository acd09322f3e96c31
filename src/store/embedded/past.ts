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
 * A past state is the present one with all later changes undone. Whoever shows the past reads
 * hundreds of ranges of one revision, so the log since then is walked through once for all of them,
 * in steps between which other work can run. What was found is kept for a while, and only extended
 * by later changes. If that takes too much memory, each read looks for its own range.
 */
export class Past {
  readonly #read: <T>(read: (tables: Tables) => T) => T;
  readonly #clock: Clock;
  readonly #heldBytesMax: number;
  /** Last read first. */
  #held: readonly Undone[] = [];
  readonly #tooMany = new Set<Revision>();
  #cancel = (): void => {};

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
    let undone = this.#held.find(({ revision }) => revision === query.revision);
    // Otherwise the hundreds of reads of a view would follow each other without a pause.
    if (undone) await nextTurn(this.#clock);
    for (;;) {
      const found = this.#read((tables) => readRange(tables, query, undone));
      if ("entries" in found) return unlessTooLarge(found, options);
      undone = await this.#undoneFor(found);
    }
  }

  /** What a read has to undo, up to a moment ago. */
  async #undoneFor(query: PastQuery): Promise<Undone> {
    const { revision } = query;
    const undone = this.#begin(query);
    while (!this.#read((tables) => walkOn(tables, undone))) {
      if (undone.bytes > this.#heldBytesMax && this.#held.includes(undone)) {
        this.#tooMany.add(revision);
        this.#held = this.#held.filter((each) => each !== undone);
        return this.#undoneFor(query);
      }
      await nextTurn(this.#clock);
    }
    this.#trim();
    return undone;
  }

  close(): void {
    this.#cancel();
    this.#held = [];
    this.#tooMany.clear();
  }

  #begin({ range, revision, count }: PastQuery): Undone {
    const held = this.#held.find((each) => each.revision === revision);
    const isKey = range.end === keyRange(range.start).end && !count;
    // A key that is there and has changed since is found soon, such as the time of a heartbeat.
    const isFound = () => this.#read((tables) => readEntry(tables, range.start)) !== undefined;
    if (!held && isKey && isFound()) return new Undone(revision, range, true);
    if (this.#tooMany.has(revision)) return new Undone(revision, range);
    const undone = held ?? new Undone(revision, prefixRange(""));
    this.#held = [undone, ...this.#held.filter((each) => each !== undone)];
    return undone;
  }

  /** Forgets what was not read for the longest time, and all of it once nobody reads the past. */
  #trim(): void {
    let bytes = 0;
    this.#held = this.#held.filter((each, index) => {
      bytes += each.bytes;
      return index === 0 || bytes <= this.#heldBytesMax;
    });
    this.#cancel();
    this.#cancel = this.#clock.after(HELD_MS, () => this.close());
  }
}

function walkOn(tables: Tables, undone: Undone): boolean {
  requireKnown(tables, undone.revision);
  return undone.walk(tables, storedRevision(tables), STEP_BYTES);
}
