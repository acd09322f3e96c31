/**
 * The entries under `deadline/` whose check is pointless until a task changes, such as that of a
 * debounced task in a paused queue. Such an entry is parked: it stays where it is, overdue, and the
 * task is watched. Nothing is written, so the next leader of any version checks it again.
 *
 * Many tasks share one watch of all tasks. If a busy store makes that more expensive than their
 * checks, nothing is parked for a while.
 */
import { pause } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { afterKey } from "../store/range.ts";
import type { Entry, Revision } from "../store/store.ts";
import { parseClaimDeadlineKey } from "../task/keys/claim-keys.ts";
import { deadlineRange, parseDeadlineKey } from "../task/keys/keyspace.ts";
import { idOfSignalCheckKey } from "../task/keys/signal-keys.ts";
import { AwaitedKeys } from "../task/read/awaited-keys.ts";
import type { BeatDeps } from "./leadership.ts";

/** A new leader checks all parked entries again. Those beyond this number are postponed instead. */
const PARKED_MAX = 20_000;
const LOST_EVENT_CHECK_MS = 5_000;
/** The delay of a check after a change, because more changes tend to follow. */
const SETTLE_MS = 1_000;
/** An entry that is overdue when it is written is rarely older than this. */
const RECENT_MS = 120_000;
const RESCAN_KEYS = 8;
/** What the watch may receive in a period for each entry: about as much as its check would read. */
const WATCH_BUDGET = { bytes: 4_000, periodMs: 60_000 };
/** For how long nothing is parked after that was exceeded. */
const BUSY_MS = 600_000;

/**
 * Parks the entry that is being checked until one of `keys` changes after a revision. If this
 * returns false, the caller postpones the entry.
 */
export type Park = (keys: readonly string[], after: Revision) => boolean;

/** Whether an entry is an old check of a claim or of signals, which others need not wait for. */
export function looksParked(key: string, now: number): boolean {
  const isOld = (parseDeadlineKey(key)?.at ?? now) < now - RECENT_MS;
  return isOld && (parseClaimDeadlineKey(key) ?? idOfSignalCheckKey(key)) !== undefined;
}

/** The entries that one leader has parked. */
export class ParkedChecks implements AsyncDisposable {
  readonly #beat: BeatDeps;
  readonly #revisions = new Map<string, Revision>();
  readonly #woken = new Set<string>();
  readonly #wakeup = new Wakeup();
  readonly #awaited: AwaitedKeys;
  #rescanStart: string | undefined;
  #reviewAt = Number.NEGATIVE_INFINITY;
  #busyUntil = Number.NEGATIVE_INFINITY;

  constructor(beat: BeatDeps) {
    this.#beat = beat;
    const wake = (key: string) => this.#wake(key);
    this.#awaited = new AwaitedKeys(beat.store, beat, wake, LOST_EVENT_CHECK_MS);
  }

  has({ key, modRevision }: Entry): boolean {
    return this.#revisions.get(key) === modRevision;
  }

  /** See {@link Park}. */
  park({ key, modRevision }: Entry, keys: readonly string[], after: Revision): boolean {
    if (this.#revisions.size >= PARKED_MAX || this.#woken.has(key)) return false;
    if (this.#beat.clock.monotonic() < this.#busyUntil) return false;
    this.#revisions.set(key, modRevision);
    this.#awaited.set(key, keys, after);
    return true;
  }

  /** The time from which to scan the index again. Of older entries, each call reads a few keys. */
  async rescanFrom(now: number): Promise<number> {
    if (this.#revisions.size <= RESCAN_KEYS) return 0;
    const { start, end } = deadlineRange(now - RECENT_MS);
    const from = this.#rescanStart && this.#rescanStart < end ? this.#rescanStart : start;
    const options = { limit: RESCAN_KEYS, keysOnly: true };
    const { entries, more } = await this.#beat.store.range({ start: from, end }, options);
    this.#rescanStart = more ? afterKey(entries.at(-1)?.key ?? from) : undefined;
    const missed = entries.filter((entry) => !this.has(entry));
    return Math.min(now - RECENT_MS, ...missed.map(({ key }) => parseDeadlineKey(key)?.at ?? now));
  }

  /** Passes on the keys of entries whose tasks have changed, until `check` has handled each. */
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
        this.#revisions.delete(key);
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

  #unparkIfBusy(): void {
    const now = this.#beat.clock.monotonic();
    if (now < this.#reviewAt) return;
    this.#reviewAt = now + WATCH_BUDGET.periodMs;
    const isBusy = this.#awaited.unawaitedBytes > WATCH_BUDGET.bytes * this.#revisions.size;
    this.#awaited.unawaitedBytes = 0;
    if (!isBusy || this.#revisions.size === 0) return;
    this.#busyUntil = now + BUSY_MS;
    for (const key of this.#revisions.keys()) this.#wake(key);
  }
}
