/**
 * The loop behind the Beat's timers. An "index" is a range of keys that are ordered by time, such
 * as those of delayed tasks. `runTimedIndex` passes each entry to `index.handle` when its time has
 * come, and never earlier by this process's wall clock. It has two loops:
 *
 * - `pollOnce` handles what is due, and then sleeps until the next known entry is due. On etcd a
 *   read also costs the deleted keys of its range, so each scan covers only the time since the
 *   previous one. It is skipped if a read of the first entry shows that nothing is due.
 * - `watchNear` watches the index up to the near future. If `pollOnce` would sleep past a new
 *   entry, it is woken. An entry that is due already makes the next scan start earlier. Every
 *   {@link WATCH_MS} the watch is opened again at the newest revision, followed by a scan of
 *   everything that is due, so nothing is missed in between.
 *
 * Entries for next week cost nothing: no event, memory or read. When the store is unavailable, the
 * surrounding loop restarts this one with a scan of everything.
 */

import { onAbort } from "../base/async/aborted.ts";
import { type Runtime, runLoop } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { Backlog, type IndexOrder } from "./backlog.ts";

/** About how often the index is read while there is no watch. */
const POLL_MS = 5_000;
/** A longer scan is interrupted and started again, because earlier entries may have been added. */
const SCAN_LENGTH_MS_MAX = 2_000;
/** Pause before unhandled entries are passed on again. */
const AGAIN_MS = 1_000;
const WATCH_MS = 60_000;
const NEVER = Number.MAX_SAFE_INTEGER;
/** The time of a key that etask did not write. Due entries may follow it, so it causes a scan. */
const FOREIGN_KEY = NEVER;

/** An index ordered by time, and what to do with due entries. */
export interface TimedIndex extends IndexOrder {
  /** The name of the loop in reports of its errors. */
  readonly name: string;
  /**
   * Handles due entries. Resolves to false if some could not be handled; these are passed on again
   * after a second. For entries that have to wait longer, call `rescan` when they can go on.
   */
  handle(entries: readonly Entry[], now: number, rescan: () => void): Promise<boolean>;
  /** The time at which the scan after a new watch begins. Default: 0, the first entry. */
  rescanFrom?(now: number): Promise<number>;
}

/** Handles the index until `signal` aborts; throws what the store throws. */
export async function runTimedIndex(
  store: Store,
  runtime: Runtime,
  index: TimedIndex,
  signal: AbortSignal,
): Promise<void> {
  const loops = new IndexLoops(store, runtime, index);
  const ended = new AbortController();
  const ends = AbortSignal.any([signal, ended.signal]);
  const watching = runLoop(`${index.name} watch`, runtime, ends, (until) => loops.watchNear(until));
  try {
    while (!signal.aborted) await loops.pollOnce(signal);
  } finally {
    ended.abort();
    await watching;
  }
}

/** The two loops and their shared state. `#onEntry` may run during any await of `pollOnce`. */
class IndexLoops {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #index: TimedIndex;
  readonly #wakeup = new Wakeup();
  /** Entries with earlier times were handled; 0 if none were. */
  #scanFrom = 0;
  /** The time of the next entry, if known. */
  #nextEntryAt: number | undefined;
  /** When the loop will read the index next. `NEVER` during a scan, so any new entry lowers it. */
  #wakeAt = NEVER;
  /** Counts the requests to begin again at the first entry, which end the scan under way. */
  #rescans = 0;
  /** The current watch, which reports every new entry with a time up to `until`. */
  #watch: { readonly until: number; end(): void } | undefined;

  constructor(store: Store, runtime: Runtime, index: TimedIndex) {
    this.#store = store;
    this.#runtime = runtime;
    this.#index = index;
  }

  /** Handles the entries that are due, and then sleeps until the index should be read again. */
  async pollOnce(signal: AbortSignal): Promise<void> {
    const now = this.#runtime.clock.now();
    const from = this.#scanFrom;
    // Assume that everything up to now gets handled. A failure or a new entry lowers this again.
    this.#scanFrom = Math.max(from, now + 1);
    this.#wakeAt = NEVER;
    const watch = this.#watch;
    // The watch is normally renewed long before its end, so the wall clock has leapt. Renew it now.
    if (watch && now >= watch.until) watch.end();
    const until = Math.max(now + 2 * POLL_MS, watch?.until ?? 0);
    let next = this.#nextEntryAt;
    if (next === undefined || next > now) next = await this.#readFirstTime(from, now, until);
    if (next !== undefined && (next <= now || next === FOREIGN_KEY)) {
      const { allHandled, resumeAt } = await this.#scan(from, signal);
      // Some entries could not be handled, so the next scan covers the same time again.
      if (!allHandled) this.#scanFrom = Math.min(this.#scanFrom, from);
      // The scan ran out of time. Continue at once, from the earliest entry that is left.
      if (resumeAt !== undefined) {
        this.#scanFrom = Math.min(this.#scanFrom, resumeAt);
        this.#nextEntryAt = resumeAt;
        return;
      }
      next = await this.#readFirstTime(now + 1, now, until);
    }
    this.#nextEntryAt = next;
    await this.#sleep(now, watch?.until, signal);
  }

  /** Reports new entries, with a new watch every `WATCH_MS`, until `signal` aborts. */
  async watchNear(signal: AbortSignal): Promise<void> {
    const { clock } = this.#runtime;
    const onBatch = ({ events }: WatchBatch) => {
      for (const event of events) {
        const time = event.type === "put" ? this.#index.timeOf(event.key) : undefined;
        if (time !== undefined) this.#onEntry(time);
      }
    };
    // A watch is normally checked for lost events by reading its range. This range also has all
    // overdue and deleted entries, so the check instead makes the loop scan the last few seconds.
    const spotCheck = () => this.#onEntry(clock.now() - 2 * POLL_MS);
    const check = { everyMs: () => POLL_MS, spotCheck };
    while (!signal.aborted) {
      const after = await currentRevision(this.#store);
      const from = (await this.#index.rescanFrom?.(clock.now())) ?? 0;
      const until = clock.now() + 2 * WATCH_MS;
      const ending = new AbortController();
      const end = () => ending.abort();
      if (signal.aborted) return;
      const removeListener = onAbort(signal, end);
      this.#watch = { until, end };
      this.#onEntry(from);
      const limit = { clock, ms: WATCH_MS };
      const wait = { after, signal: ending.signal, limit, check };
      await untilKeys(this.#store, [this.#index.range(until)], wait, onBatch)
        .catch(ignoreLostHistory)
        .finally(removeListener);
    }
  }

  readonly #rescan = (): void => {
    this.#rescans += 1;
    this.#onEntry(0);
  };

  /** Called for a new entry, or if there may be entries from this time on. */
  #onEntry(time: number): void {
    this.#scanFrom = Math.min(this.#scanFrom, time);
    if (time >= this.#wakeAt) return;
    // Read the index shortly before that time, and not at once, because most deadlines are deleted
    // long before they are due.
    this.#wakeAt = time - POLL_MS;
    this.#wakeup.wake();
  }

  /** Sleeps until the next entry or poll. `now` is the time at which this poll began. */
  async #sleep(now: number, watchedUntil: number | undefined, signal: AbortSignal): Promise<void> {
    const { clock, random } = this.#runtime;
    const isCaughtUp = this.#scanFrom > now;
    const pollAt = now + (isCaughtUp ? POLL_MS : AGAIN_MS) * (0.75 + random.next() / 2);
    // If all is handled and the watch reports new entries, there is no need to poll before its end.
    const reliesOnWatch = isCaughtUp && watchedUntil !== undefined;
    const readAt = reliesOnWatch ? Math.max(pollAt, watchedUntil) : pollAt;
    this.#wakeAt = Math.min(this.#wakeAt, this.#nextEntryAt ?? NEVER, readAt);
    do {
      // In short sleeps, because the wall clock may be set meanwhile.
      const ms = Math.min(Math.max(1, this.#wakeAt - clock.now()), pollAt - now);
      await this.#wakeup.waitFor(ms, clock, signal);
    } while (reliesOnWatch && clock.now() < this.#wakeAt && !signal.aborted);
  }

  /**
   * Handles what is due from the time `from` on, including entries that come due meanwhile. If it
   * runs out of time, `resumeAt` is the earliest time among the remaining entries.
   */
  async #scan(from: number, signal: AbortSignal) {
    const { clock } = this.#runtime;
    const end = clock.now() + SCAN_LENGTH_MS_MAX;
    const backlog = new Backlog(this.#store, this.#index, from);
    let allHandled = true;
    const rescans = this.#rescans;
    while (!signal.aborted && backlog.mayHoldMore) {
      if (clock.now() >= end) return { allHandled, resumeAt: backlog.earliest() };
      const now = clock.now();
      await backlog.readUntil(now);
      if (this.#rescans !== rescans) break;
      const entries = backlog.take();
      if (entries.length === 0) continue;
      allHandled = (await this.#index.handle(entries, now, this.#rescan)) && allHandled;
    }
    return { allHandled };
  }

  /** The time of the first entry between `from` and `until`, if there is one. */
  async #readFirstTime(from: number, now: number, until: number): Promise<number | undefined> {
    const index = this.#index;
    // The range of the times before `from` ends where the entries from `from` on begin.
    const start = from === 0 ? index.range(now).start : index.range(Math.min(from - 1, now)).end;
    const range = { start, end: index.range(until).end };
    const { entries } = await this.#store.range(range, { limit: 1, keysOnly: true });
    return entries[0] && (index.timeOf(entries[0].key) ?? FOREIGN_KEY);
  }
}
