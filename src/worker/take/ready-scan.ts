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
/** The period that a step covers at first, and the longest before it covers a whole priority. */
const STEP_MS_FIRST = 64;
const STEP_MS_MAX = 3_600_000;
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
 * Reads the waiting tasks of a shard (a partition of a queue) page by page, without making the
 * store visit the whole backlog.
 *
 * On etcd, a read costs all keys of its range, whatever its limit. So a read of "the next 200" in a
 * shard with 100,000 tasks must not extend to the shard's end. It needs an end key close by.
 *
 * A key is `{shard prefix}{priority digit}{sequence}`, where the digit 0 is the most urgent and the
 * *sequence* is a ULID, which begins with the time of enqueueing. Idle tasks have an `x` before the
 * digit, so they come last. Each read, or *step*, therefore covers a period of time at one
 * priority, and the period adapts until it contains about as many entries as are wanted. A step
 * covers the whole rest of a priority only if it is the first step there, when no time is known
 * yet, or if a period of hours contained next to nothing. The first step among idle tasks covers
 * all of them, because most shards have none.
 *
 * A *subqueue*, the range of the tasks with the same limits, is read in the same way. But subqueues
 * are many and mostly short, and finding the end in steps takes 15 reads. So a subqueue is read to
 * its end if little is known to be left of it, and the first step from its start covers all
 * priorities.
 */
export class ReadyScan {
  readonly #store: Store;
  readonly #shard: KeyRange;
  #stepMs = STEP_MS_FIRST;

  constructor(store: Store, shard: KeyRange) {
    this.#store = store;
    this.#shard = shard;
  }

  /**
   * Reads from `cursor` on, but not before the shard's start, until it has `limit` entries or has
   * reached the shard's end. `rest` is the expected number of entries from `cursor` on. It affects
   * only the cost.
   */
  async next(cursor: string, limit: number, rest?: number): Promise<ScanPage> {
    const isShort =
      rest !== undefined && rest <= SHORT_REST_MAX && isSubqueueKey(this.#shard.start);
    const entries: Entry[] = [];
    let start = cursor < this.#shard.start ? this.#shard.start : cursor;
    while (entries.length < limit && start < this.#shard.end) {
      const end = isShort ? this.#shard.end : this.#stepEnd(start);
      const page = await this.#store.range({ start, end }, { limit: limit - entries.length });
      entries.push(...page.entries);
      const last = page.entries.at(-1);
      this.#adapt(page.entries.length, page.more, limit);
      start = page.more && last ? afterKey(last.key) : end;
    }
    return { entries, horizon: start };
  }

  /** The end key of the step that begins at `start`. */
  #stepEnd(start: string): string {
    const idle = idlePrefix(this.#shard.start);
    if (start === this.#shard.start && isSubqueueKey(start)) return idle;
    const prefix = start >= idle ? idle : this.#shard.start;
    if (!start.startsWith(prefix)) return this.#shard.end;
    const digit = start[prefix.length];
    // At the start of the idle tasks, read them all. At the start of the shard, read digit 0.
    if (digit === undefined) return prefix === idle ? this.#shard.end : `${prefix}1`;
    const sequence = start.slice(prefix.length + 1, prefix.length + 1 + SEQUENCE_LENGTH);
    // The cursor has no complete time, as at the start of a priority, so no period can be added.
    if (sequence.length < TIME_LENGTH) return this.#priorityEnd(prefix, digit);
    if (this.#stepMs > STEP_MS_MAX) {
      this.#stepMs = STEP_MS_FIRST;
      return this.#priorityEnd(prefix, digit);
    }
    try {
      const from = sequenceTime(sequence.padEnd(SEQUENCE_LENGTH, "0"));
      return `${prefix}${digit}${sequenceFloor(from + this.#stepMs)}`;
    } catch {
      // The key holds no valid time.
      return this.#priorityEnd(prefix, digit);
    }
  }

  /** The key just after all tasks with this priority digit. */
  #priorityEnd(prefix: string, digit: string): string {
    if (digit < "9") return `${prefix}${String.fromCharCode(digit.charCodeAt(0) + 1)}`;
    return prefix === this.#shard.start ? idlePrefix(prefix) : this.#shard.end;
  }

  /** Halves the period after a step that overflowed, and quadruples it after a sparse one. */
  #adapt(found: number, more: boolean, wanted: number): void {
    if (more) this.#stepMs = Math.max(1, this.#stepMs / 2);
    else if (found * 2 < wanted) this.#stepMs *= 4;
  }
}
