import { afterKey, type KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { isSubqueueKey } from "../../task/keys/limit-keys.ts";
import {
  idlePrefix,
  SEQUENCE_LENGTH,
  sequenceFloor,
  sequenceTime,
} from "../../task/keys/ready-keys.ts";

/** The number of characters at the start of a sequence that encode its time. */
const TIME_LENGTH = 10;
/** The period that a read covers at first, and the longest before it covers a whole priority. */
const PERIOD_MS_FIRST = 64;
const PERIOD_MS_MAX = 3_600_000;
/**
 * A subqueue with at most this many entries left is read to its end, because visiting so many keys
 * costs less than one more read.
 */
const SHORT_REST_MAX = 64;

/** The result of one scan. */
export interface ScanPage {
  readonly entries: readonly Entry[];
  /** Every entry below this key was seen. */
  readonly horizon: string;
}

/**
 * Reads the waiting tasks in one key range of a queue (a shard or subqueue) page by page. On etcd,
 * a read costs all keys of its range, whatever its limit. So "the next 200" of 100,000 tasks needs
 * an end key close by.
 *
 * A key is `{prefix}{priority digit}{ULID}`. The digit 0 is the most urgent, the ULID begins with
 * the time of enqueueing, and idle tasks have an `x` before the digit. So a read covers a period at
 * one priority, and the period adapts until it contains about as many entries as are wanted:
 *
 * | a read from       | ends at                    | because                         |
 * |-------------------|----------------------------|---------------------------------|
 * | `{prefix}5`       | `{prefix}6`                | no time is known yet            |
 * | `{prefix}5{time}` | `{prefix}5{time + period}` | this is the usual case          |
 * | `{prefix}x`       | the end of the range       | most ranges have no idle tasks  |
 */
export class ReadyScan {
  readonly #store: Store;
  readonly #range: KeyRange;
  #periodMs = PERIOD_MS_FIRST;

  constructor(store: Store, range: KeyRange) {
    this.#store = store;
    this.#range = range;
  }

  /**
   * Reads from `cursor` on, but not before the range's start, until it has `limit` entries or has
   * reached the range's end. `rest` is the expected number of entries from `cursor` on. It affects
   * only the cost.
   */
  async next(cursor: string, limit: number, rest?: number): Promise<ScanPage> {
    const isShort =
      rest !== undefined && rest <= SHORT_REST_MAX && isSubqueueKey(this.#range.start);
    const entries: Entry[] = [];
    let start = cursor < this.#range.start ? this.#range.start : cursor;
    while (entries.length < limit && start < this.#range.end) {
      const end = isShort ? this.#range.end : this.#readEnd(start);
      const page = await this.#store.range({ start, end }, { limit: limit - entries.length });
      entries.push(...page.entries);
      const last = page.entries.at(-1);
      this.#adapt(page.entries.length, page.more, limit);
      start = page.more && last ? afterKey(last.key) : end;
    }
    return { entries, horizon: start };
  }

  /** The end key of the read that begins at `start`. */
  #readEnd(start: string): string {
    const idleStart = idlePrefix(this.#range.start);
    // Subqueues are many and mostly short, so their first read covers all priorities.
    if (start === this.#range.start && isSubqueueKey(start)) return idleStart;
    const prefix = start >= idleStart ? idleStart : this.#range.start;
    if (!start.startsWith(prefix)) return this.#range.end;
    const digit = start[prefix.length];
    // At the start of the idle tasks, read them all. At the start of the range, read digit 0.
    if (digit === undefined) return prefix === idleStart ? this.#range.end : `${prefix}1`;
    const sequence = start.slice(prefix.length + 1, prefix.length + 1 + SEQUENCE_LENGTH);
    // The cursor has no complete time, as at the start of a priority, so no period can be added.
    if (sequence.length < TIME_LENGTH) return this.#priorityEnd(prefix, digit);
    // Even a period of hours contained next to nothing, so read the rest of this priority.
    if (this.#periodMs > PERIOD_MS_MAX) {
      this.#periodMs = PERIOD_MS_FIRST;
      return this.#priorityEnd(prefix, digit);
    }
    try {
      const from = sequenceTime(sequence.padEnd(SEQUENCE_LENGTH, "0"));
      return `${prefix}${digit}${sequenceFloor(from + this.#periodMs)}`;
    } catch {
      // The key holds no valid time.
      return this.#priorityEnd(prefix, digit);
    }
  }

  /** The key just after all tasks with this priority digit. */
  #priorityEnd(prefix: string, digit: string): string {
    if (digit < "9") return `${prefix}${String.fromCharCode(digit.charCodeAt(0) + 1)}`;
    return prefix === this.#range.start ? idlePrefix(prefix) : this.#range.end;
  }

  /** Halves the period after a read that overflowed, and quadruples it after a sparse one. */
  #adapt(found: number, more: boolean, wanted: number): void {
    if (more) this.#periodMs = Math.max(1, this.#periodMs / 2);
    else if (found * 2 < wanted) this.#periodMs *= 4;
  }
}
