/**
 * A read-ahead buffer for the Beat's loops that work through an index ordered by time, such as that
 * of scheduled tasks. `timed-index.ts` alternates between `readUntil(now)` and `take()`.
 *
 * The buffer exists for priorities: if very many tasks are due at nine o'clock, an urgent one
 * should not wait for all those whose keys come before it.
 */

import { PageReader, type RangeSource } from "../store/page-reader.ts";
import { afterKey, type KeyRange } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { PRIORITY_MAX } from "../task/keys/names.ts";

/** The most entries that one `take` returns. Urgent entries that come due meanwhile must wait. */
const TAKEN_MAX = 200;
/** The most entries in one read of the store. An entry has up to 4 KiB. */
const READ_MAX = 500;
/** The size of the buffer: enough for about 20,000 tasks with small inputs. */
const BYTES_MAX = 8 * 1024 * 1024;

/** The order of an index: by time, and among due entries by urgency. */
export interface IndexOrder {
  /** All entries that are due at `now`. */
  range(now: number): KeyRange;
  /** The time in a key; `undefined` for foreign keys. */
  timeOf(key: string): number | undefined;
  /** Urgency of an entry from 0 to 9. Without this method, the earliest entries go first. */
  priorityOf?(entry: Entry): number;
}

/**
 * The due entries of an index that are not handled yet, most urgent first. An entry that lies
 * beyond the buffer's size is found only after some earlier ones were taken.
 */
export class Backlog {
  readonly #store: Store;
  /**
   * At first the store itself, because a single read usually returns all due entries. Once a read
   * leaves some out, a `PageReader`, which is made for reading many pages.
   */
  #source: RangeSource;
  readonly #index: IndexOrder;
  /** By priority, each list in order of time. */
  readonly #byPriority: Entry[][] = Array.from({ length: PRIORITY_MAX + 1 }, () => []);
  #bytes = 0;
  /** Everything before this key has been read. */
  #nextKey: string;
  /** Whether there may be due entries from `#nextKey` on. */
  #hasUnread = true;

  /** Skips the entries that were due before the time `from`; 0 skips none. */
  constructor(store: Store, index: IndexOrder, from: number) {
    this.#store = store;
    this.#source = store;
    this.#index = index;
    this.#nextKey = from === 0 ? index.range(0).start : index.range(from - 1).end;
  }

  /** Whether there is something to take or to read. */
  get mayHoldMore(): boolean {
    return this.#hasUnread || this.#bytes > 0;
  }

  /** Reads entries that are due by `now`, as many as fit. */
  async readUntil(now: number): Promise<void> {
    const { end } = this.#index.range(now);
    do {
      // After the clock was set back there is nothing new.
      if (this.#nextKey >= end) this.#hasUnread = false;
      else if (this.#bytes < BYTES_MAX) await this.#read(end);
      else return;
    } while (this.#hasUnread);
  }

  /** The earliest time among the waiting entries. */
  earliest(): number {
    const firsts = this.#byPriority.flatMap(([first]) => first ?? []);
    return Math.min(...firsts.map(({ key }) => this.#index.timeOf(key) ?? 0));
  }

  /** Removes and returns the next entries to handle; empty if nothing is due. */
  take(): Entry[] {
    const taken: Entry[] = [];
    for (const waiting of this.#byPriority.toReversed()) {
      taken.push(...waiting.splice(0, TAKEN_MAX - taken.length));
    }
    for (const entry of taken) this.#bytes -= sizeOf(entry);
    return taken;
  }

  async #read(end: string): Promise<void> {
    const range = { start: this.#nextKey, end };
    const { entries, more } = await this.#source.range(range, { limit: READ_MAX });
    for (const entry of entries) {
      this.#byPriority[this.#index.priorityOf?.(entry) ?? 0]?.push(entry);
      this.#bytes += sizeOf(entry);
    }
    const last = entries.at(-1);
    if (last) this.#nextKey = afterKey(last.key);
    this.#hasUnread = more;
    if (more && this.#source === this.#store) this.#source = new PageReader(this.#store);
  }
}

function sizeOf({ key, value }: Entry): number {
  return key.length + value.byteLength;
}
