/**
 * Saves the Beat from checking the same waiting tasks again and again.
 *
 * An entry under `deadline/` tells the Beat to check a task at a certain time. If the check has to
 * be repeated, the Beat normally postpones the entry: it writes it again with a later time. But
 * some checks are pointless until the task changes, such as that of a debounced task in a paused
 * queue. Such an entry is "parked" instead: it stays in the store, overdue, the Beat skips it, and
 * the task is watched. When the task changes, the entry is "woken" and checked again.
 *
 * Parking happens only in memory, so the next leader, of any version, simply checks the entry
 * again. If many entries are parked, they share one watch of all tasks. In a busy store that watch
 * can cost more than the checks that it saves; then nothing is parked for a while.
 */
import { pause } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { afterKey } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import type { FindPublished } from "../task/enqueue/published-definition.ts";
import { parseClaimDeadlineKey } from "../task/keys/claim-keys.ts";
import { deadlineRange, parseDeadlineKey } from "../task/keys/keyspace.ts";
import { idOfSignalCheckKey } from "../task/keys/signal-keys.ts";
import { AwaitedKeys } from "../task/read/awaited-keys.ts";
import type { BeatDeps } from "./leadership.ts";

/** The most parked entries, because a new leader checks them all. Further ones are postponed. */
const PARKED_MAX = 20_000;
/** The interval of the reads that notice a change which the watch has missed. */
const LOST_EVENT_CHECK_MS = 5_000;
/** The delay of a check after a change, because more changes tend to follow. */
const SETTLE_MS = 1_000;
/** An entry that is overdue when it is written is rarely older than this. */
const RECENT_MS = 120_000;
/** How many of the older entries each call of `rescanFrom` reads. */
const RESCAN_KEYS = 8;
/**
 * How many bytes of unrelated changes the watch may receive per period and parked entry. That is
 * about as much as checking the entry would read.
 */
const WATCH_BUDGET = { bytes: 4_000, periodMs: 60_000 };
/** For how long nothing is parked after the watch has exceeded that budget. */
const BUSY_MS = 600_000;

/**
 * Parks the entry that is being checked, until one of `keys` changes after the revision `after`.
 * Returns false if it cannot be parked; the caller must then postpone it.
 */
export type Park = (keys: readonly string[], after: Revision) => boolean;

/**
 * One check of a due entry under `deadline/`. A check resolves to whether the entry is handled,
 * which includes parking it and leaving it alone. False means that a concurrent change got in the
 * way, so that the check must be repeated.
 */
export interface DueCheck {
  readonly store: Store;
  readonly entry: Entry;
  readonly now: number;
  readonly findDefinition: FindPublished;
  readonly park: Park;
}

/**
 * Whether an entry is probably one that a leader has parked, so that other entries should be
 * checked first. That is a long overdue check of a task's unread signals or deduplication key.
 */
export function looksParked(key: string, now: number): boolean {
  const isOld = (parseDeadlineKey(key)?.at ?? now) < now - RECENT_MS;
  return isOld && (parseClaimDeadlineKey(key) ?? idOfSignalCheckKey(key)) !== undefined;
}

/** The entries that one leader has parked. */
export class ParkedChecks implements AsyncDisposable {
  readonly #beat: BeatDeps;
  /** For the key of each parked entry, the revision that wrote the entry. */
  readonly #parkedRevisions = new Map<string, Revision>();
  /** The keys of parked entries whose tasks have changed, until they have been checked. */
  readonly #woken = new Set<string>();
  readonly #wakeup = new Wakeup();
  readonly #awaited: AwaitedKeys;
  /** The key at which the next `rescanFrom` continues. */
  #rescanStart: string | undefined;
  /** When the cost of the watch is next compared with its budget, on the monotonic clock. */
  #reviewAt = Number.NEGATIVE_INFINITY;
  #busyUntil = Number.NEGATIVE_INFINITY;

  constructor(beat: BeatDeps) {
    this.#beat = beat;
    const wake = (key: string) => this.#wake(key);
    this.#awaited = new AwaitedKeys(beat.store, beat, wake, LOST_EVENT_CHECK_MS);
  }

  /** Whether this entry is parked, and has not been rewritten since. */
  has({ key, modRevision }: Entry): boolean {
    return this.#parkedRevisions.get(key) === modRevision;
  }

  /** See {@link Park}. */
  park({ key, modRevision }: Entry, keys: readonly string[], after: Revision): boolean {
    if (this.#parkedRevisions.size >= PARKED_MAX || this.#woken.has(key)) return false;
    if (this.#beat.clock.monotonic() < this.#busyUntil) return false;
    this.#parkedRevisions.set(key, modRevision);
    this.#awaited.set(key, keys, after);
    return true;
  }

  /**
   * The Beat regularly scans the overdue entries again, in case it has missed one. This returns the
   * time at which that scan should begin, so that it does not read all parked entries each time.
   * Normally that is `RECENT_MS` ago. Each call also samples a few older entries, continuing where
   * the last call stopped; if one of them is not parked, the scan begins there.
   */
  async rescanFrom(now: number): Promise<number> {
    if (this.#parkedRevisions.size <= RESCAN_KEYS) return 0;
    const { start, end } = deadlineRange(now - RECENT_MS);
    const from = this.#rescanStart && this.#rescanStart < end ? this.#rescanStart : start;
    const options = { limit: RESCAN_KEYS, keysOnly: true };
    const { entries, more } = await this.#beat.store.range({ start: from, end }, options);
    this.#rescanStart = more ? afterKey(entries.at(-1)?.key ?? from) : undefined;
    const missed = entries.filter((entry) => !this.has(entry));
    return Math.min(now - RECENT_MS, ...missed.map(({ key }) => parseDeadlineKey(key)?.at ?? now));
  }

  /**
   * Passes the keys of woken entries to `check`, until `signal` aborts. `check` returns for each
   * key whether it was handled; the others are passed again.
   */
  async run(
    signal: AbortSignal,
    check: (keys: readonly string[]) => Promise<readonly boolean[]>,
  ): Promise<void> {
    while (!signal.aborted) {
      this.#unparkIfBusy();
      const keys = [...this.#woken];
      const handled = await check(keys);
      for (const key of keys.filter((_, index) => handled[index])) {
        this.#woken.delete(key);
        this.#parkedRevisions.delete(key);
      }
      if (this.#woken.size === 0) {
        await this.#wakeup.waitFor(WATCH_BUDGET.periodMs, this.#beat.clock, signal);
      }
      await pause(this.#beat, SETTLE_MS, signal);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#awaited[Symbol.asyncDispose]();
  }

  #wake(key: string): void {
    this.#awaited.delete(key);
    this.#woken.add(key);
    this.#wakeup.wake();
  }

  /** Once per period: if the watch has exceeded its budget, wakes all entries and stops parking. */
  #unparkIfBusy(): void {
    const now = this.#beat.clock.monotonic();
    if (now < this.#reviewAt) return;
    this.#reviewAt = now + WATCH_BUDGET.periodMs;
    const isBusy = this.#awaited.unawaitedBytes > WATCH_BUDGET.bytes * this.#parkedRevisions.size;
    this.#awaited.unawaitedBytes = 0;
    if (!isBusy || this.#parkedRevisions.size === 0) return;
    this.#busyUntil = now + BUSY_MS;
    for (const key of this.#parkedRevisions.keys()) this.#wake(key);
  }
}
