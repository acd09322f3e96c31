/**
 * The loop behind the Beat's timers. An "index" is a range of keys that are ordered by time, such
 * as those of delayed tasks. `runTimedIndex` passes each entry to `index.handle` when its time has
 * come, and never earlier by this process's wall clock. Two loops share an `IndexProgress`:
 *
 * - `pollOnce` handles what is due, and then sleeps until the next known entry is due. On etcd a
 *   read also costs the deleted keys of its range, so each scan covers only the time since the
 *   previous one. It is skipped if a read of the first entry shows that nothing is due.
 * - `watchNear` watches the index up to the near future. A new entry that is due before the first
 *   loop would wake wakes it, and one that is due already makes the next scan start earlier. Every
 *   {@link WATCH_MS} the watch is opened again at the newest revision, followed by a scan of
 *   everything that is due, so nothing is missed in between.
 *
 * Entries for next week cost nothing: no event, memory or read. When the store is unavailable, the
 * surrounding loop restarts this one with a scan of everything.
 */

import { onAbort } from "../base/async/aborted.ts";
import { type Runtime, runLoop } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import type { Clock } from "../base/time/clock.ts";
import { ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { Backlog, type IndexOrder } from "./backlog.ts";

/** About how often the index is read while there is no watch. */
const SCAN_MS = 5_000;
/** A longer scan is interrupted and started again, because earlier entries may have been added. */
const SCAN_MS_MAX = 2_000;
/** Pause before unhandled entries are passed on again. */
const AGAIN_MS = 1_000;
const WATCH_MS = 60_000;
const NEVER = Number.MAX_SAFE_INTEGER;

/**
 * An index ordered by time, and what to do with due entries. From `IndexOrder` it has
 * `range(time)`, the keys that are due by a time, and `timeOf(key)`, the time of an entry.
 */
export interface TimedIndex extends IndexOrder {
  /** The name of the loop in reports of its errors. */
  readonly name: string;
  /**
   * Handles due entries. Resolves to false if some could not be handled; these are passed on again
   * after a second.
   */
  handle(entries: readonly Entry[], now: number): Promise<boolean>;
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
  const progress = new IndexProgress();
  const ended = new AbortController();
  const ends = AbortSignal.any([signal, ended.signal]);
  const watching = runLoop(`${index.name} watch`, runtime, ends, (until) =>
    watchNear(store, runtime, index, progress, until),
  );
  try {
    while (!signal.aborted) await pollOnce(store, runtime, index, progress, signal);
  } finally {
    ended.abort();
    await watching;
  }
}

/** What the loop knows of the index: how far it was handled, and when to check again. */
class IndexProgress {
  readonly wakeup = new Wakeup();
  /** Entries with earlier times were handled; 0 if none were. */
  from = 0;
  /** The time of the next entry, if known; computed by {@link nextTime}. */
  next: number | undefined;
  /** When the loop will read the index next. `NEVER` during a scan, so any new entry lowers it. */
  wakeAt = NEVER;
  /** The current watch, which reports every new entry with a time up to `until`. */
  watch: { readonly until: number; end(): void } | undefined;

  /** Notes a new entry, or that there may be entries from this time on. */
  note(time: number): void {
    this.from = Math.min(this.from, time);
    if (time >= this.wakeAt) return;
    // Read the index shortly before that time, and not at once, because most deadlines are deleted
    // long before they are due.
    this.wakeAt = time - SCAN_MS;
    this.wakeup.wake();
  }
}

/** Handles the entries that are due, and then sleeps until the index should be read again. */
async function pollOnce(
  store: Store,
  { clock, random }: Runtime,
  index: TimedIndex,
  progress: IndexProgress,
  signal: AbortSignal,
): Promise<void> {
  const now = clock.now();
  const { from } = progress;
  // Assume that everything up to now gets handled. A failure or a new entry lowers this again.
  progress.from = Math.max(from, now + 1);
  progress.wakeAt = NEVER;
  const { watch } = progress;
  // The watch is normally renewed long before its end, so the wall clock has leapt. Renew it now.
  if (watch && now >= watch.until) watch.end();
  const until = Math.max(now + 2 * SCAN_MS, watch?.until ?? 0);
  let { next } = progress;
  if (next === undefined || next > now) next = await nextTime(store, index, from, now, until);
  if (next !== undefined && (next <= now || next === NEVER)) {
    const { done, left } = await scan(store, clock, index, from, signal);
    // Some entries could not be handled, so the next scan covers the same time again.
    if (!done) progress.from = Math.min(progress.from, from);
    // The scan ran out of time. Continue at once, from the earliest entry that is left.
    if (left !== undefined) {
      progress.from = Math.min(progress.from, left);
      progress.next = left;
      return;
    }
    next = await nextTime(store, index, now + 1, now, until);
  }
  progress.next = next;
  const isDone = progress.from > now;
  const pollAt = now + (isDone ? SCAN_MS : AGAIN_MS) * (0.75 + random.next() / 2);
  // If all is handled and the watch reports new entries, there is no need to poll before its end.
  const readAt = isDone && watch ? Math.max(pollAt, watch.until) : pollAt;
  progress.wakeAt = Math.min(progress.wakeAt, next ?? NEVER, readAt);
  do {
    // In short sleeps, because the wall clock may be set meanwhile.
    const ms = Math.min(Math.max(1, progress.wakeAt - clock.now()), pollAt - now);
    await progress.wakeup.waitFor(ms, clock, signal);
  } while (watch && isDone && clock.now() < progress.wakeAt && !signal.aborted);
}

/**
 * Handles what is due from the time `from` on, including entries that come due meanwhile. `done` is
 * false if `handle` failed for some. If the scan stops after `SCAN_MS_MAX`, `left` is the earliest
 * time among the remaining entries.
 */
async function scan(
  store: Store,
  clock: Clock,
  index: TimedIndex,
  from: number,
  signal: AbortSignal,
): Promise<{ readonly done: boolean; readonly left: number | undefined }> {
  const end = clock.now() + SCAN_MS_MAX;
  // Buffers the due entries, and returns them in batches.
  const backlog = new Backlog(store, index, from);
  let done = true;
  while (!signal.aborted && backlog.mayHoldMore) {
    if (clock.now() >= end) return { done, left: backlog.earliest() };
    const now = clock.now();
    await backlog.readUntil(now);
    const entries = backlog.take();
    if (entries.length > 0) done = (await index.handle(entries, now)) && done;
  }
  return { done, left: undefined };
}

/**
 * The time of the first entry between `from` and `until`, if there is one. {@link NEVER} if the
 * first key is not one of etask's and so has no time; due entries may follow it, so the caller must
 * scan.
 */
async function nextTime(
  store: Store,
  index: TimedIndex,
  from: number,
  now: number,
  until: number,
): Promise<number | undefined> {
  // The range of the times before `from` ends where the entries from `from` on begin.
  const start = from === 0 ? index.range(now).start : index.range(Math.min(from - 1, now)).end;
  const range = { start, end: index.range(until).end };
  const { entries } = await store.range(range, { limit: 1, keysOnly: true });
  return entries[0] && (index.timeOf(entries[0].key) ?? NEVER);
}

/** Reports new entries to `progress`, with a new watch every `WATCH_MS`, until `signal` aborts. */
async function watchNear(
  store: Store,
  { clock }: Runtime,
  index: TimedIndex,
  progress: IndexProgress,
  signal: AbortSignal,
): Promise<void> {
  const noteEntries = ({ events }: WatchBatch) => {
    for (const event of events) {
      const time = event.type === "put" ? index.timeOf(event.key) : undefined;
      if (time !== undefined) progress.note(time);
    }
  };
  // A watch is normally checked for lost events by reading its range. This range also has all
  // overdue and deleted entries, so the check instead makes the loop scan the last few seconds.
  const spotCheck = () => progress.note(clock.now() - 2 * SCAN_MS);
  const check = { everyMs: () => SCAN_MS, spotCheck };
  while (!signal.aborted) {
    const after = await currentRevision(store);
    const from = (await index.rescanFrom?.(clock.now())) ?? 0;
    const until = clock.now() + 2 * WATCH_MS;
    const ending = new AbortController();
    const end = () => ending.abort();
    if (signal.aborted) return;
    const removeListener = onAbort(signal, end);
    progress.watch = { until, end };
    progress.note(from);
    const limit = { clock, ms: WATCH_MS };
    const wait = { after, signal: ending.signal, limit, check };
    await untilKeys(store, [index.range(until)], wait, noteEntries)
      .catch(ignoreLostHistory)
      .finally(removeListener);
  }
}
