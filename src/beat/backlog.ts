import { PageReader, type RangeSource } from "../store/page-reader.ts";
import { afterKey, type KeyRange } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { PRIORITY_MAX } from "../task/keys/names.ts";

/** Entries handed out at once. Urgent ones that come due meanwhile wait for these. */
const TAKEN_MAX = 200;
/** An entry has up to 4 KiB. */
const READ_MAX = 500;
/** Enough for about 20,000 tasks with small inputs. */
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
 * The due entries of an index that are not handled yet, most urgent first: if very many are due at
 * nine o'clock, an urgent one does not wait for all others.
 *
 * The index is ordered by time alone, so this reads ahead, but only to a limit: entries behind
 * {@link BYTES_MAX} of earlier ones are found once some of these are done.
 */
export class Backlog {
  readonly #store: Store;
  /** Usually few entries are due, and a single read returns them all. */
  #source: RangeSource;
  readonly #index: IndexOrder;
  /** By priority, each list in order of time. */
  readonly #waiting: Entry[][] = Array.from({ length: PRIORITY_MAX + 1 }, () => []);
  #bytes = 0;
  /** Everything before this key has been read. */
  #start: string;
  /** Whether there may be more due entries behind it. */
  #more = true;

  /** Starts with the entries due at `from`. */
  constructor(store: Store, index: IndexOrder, from: number) {
    this.#store = store;
    this.#source = store;
    this.#index = index;
    this.#start = from === 0 ? index.range(0).start : index.range(from - 1).end;
  }

  /** Whether there is something to take or to read. */
  get mayHoldMore(): boolean {
    return this.#more || this.#bytes > 0;
  }

  /** Reads entries that are due by `now`, as many as fit. */
  async readUntil(now: number): Promise<void> {
    const { end } = this.#index.range(now);
    do {
      // After the clock was set back there is nothing new.
      if (this.#start >= end) this.#more = false;
      else if (this.#bytes < BYTES_MAX) await this.#read(end);
      else return;
    } while (this.#more);
  }

  /** The earliest time among the waiting entries. */
  earliest(): number {
    const firsts = this.#waiting.flatMap(([first]) => first ?? []);
    return Math.min(...firsts.map(({ key }) => this.#index.timeOf(key) ?? 0));
  }

  /** Removes and returns the next entries to handle; empty if nothing is due. */
  take(): Entry[] {
    const taken: Entry[] = [];
    for (const waiting of this.#waiting.toReversed()) {
      taken.push(...waiting.splice(0, TAKEN_MAX - taken.length));
    }
    for (const entry of taken) this.#bytes -= sizeOf(entry);
    return taken;
  }

  async #read(end: string): Promise<void> {
    const range = { start: this.#start, end };
    const { entries, more } = await this.#source.range(range, { limit: READ_MAX });
    for (const entry of entries) {
      this.#waiting[this.#index.priorityOf?.(entry) ?? 0]?.push(entry);
      this.#bytes += sizeOf(entry);
    }
    const last = entries.at(-1);
    if (last) this.#start = afterKey(last.key);
    this.#more = more;
    if (more && this.#source === this.#store) this.#source = new PageReader(this.#store);
  }
}

function sizeOf({ key, value }: Entry): number {
  return key.length + value.byteLength;
}
