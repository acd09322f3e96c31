/**
 * Handles an index that is ordered by time: passes on its entries when they are due.
 *
 * On etcd a read also costs the deleted keys of its range, so a scan covers only what has come due
 * since the previous one. Unless something is known to be due, a single read of the next entry
 * shows that no scan is needed. Then the loop sleeps until the next known entry is due. To notice
 * new entries in time, the near future is watched: an entry that is due before the loop would wake
 * wakes it, and one that is due already makes the next scan start earlier. Every {@link WATCH_MS}
 * the watch is opened again at the newest revision, followed by a scan of everything that is due,
 * so nothing is missed in between. Entries for next week cost nothing: no event, memory or read.
 *
 * Never early: an entry is handled when the wall clock of this process has reached its time. When
 * the store is away, the surrounding loop restarts this one with a scan of everything.
 */

import { onAbort } from "../base/async/aborted.ts";
import { type Runtime, runLoop } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import type { Clock } from "../base/time/clock.ts";
import { ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { Backlog, type IndexOrder } from "./backlog.ts";

const SCAN_MS = 5_000;
/** A longer scan is interrupted and started again, because earlier entries may have been added. */
const SCAN_MS_MAX = 2_000;
/** Pause before unhandled entries are passed on again. */
const AGAIN_MS = 1_000;
const WATCH_MS = 60_000;
const NEVER = Number.MAX_SAFE_INTEGER;

/** An index ordered by time, and what to do with due entries. */
export interface TimedIndex extends IndexOrder {
  /** For reports. */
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
  /** When the loop wakes by itself. During a scan, every new entry wakes it again. */
  wakeAt = NEVER;
  /** The watch, which notes every new entry up to a time. */
  watch: { readonly until: number; end(): void } | undefined;

  /** Notes a new entry, or that there may be entries from this time on. */
  note(time: number): void {
    this.from = Math.min(this.from, time);
    if (time >= this.wakeAt) return;
    // Not at once, because most deadlines are deleted long before their time.
    this.wakeAt = time - SCAN_MS;
    this.wakeup.wake();
  }
}

async function pollOnce(
  store: Store,
  { clock, random }: Runtime,
  index: TimedIndex,
  progress: IndexProgress,
  signal: AbortSignal,
): Promise<void> {
  const now = clock.now();
  const { from } = progress;
  progress.from = Math.max(from, now + 1);
  progress.wakeAt = NEVER;
  const { watch } = progress;
  // The wall clock has leapt.
  if (watch && now >= watch.until) watch.end();
  const until = Math.max(now + 2 * SCAN_MS, watch?.until ?? 0);
  let { next } = progress;
  if (next === undefined || next > now) next = await nextTime(store, index, from, now, until);
  if (next !== undefined && (next <= now || next === NEVER)) {
    const { done, left } = await scan(store, clock, index, from, signal);
    if (!done) progress.from = Math.min(progress.from, from);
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
  const readAt = isDone && watch ? Math.max(pollAt, watch.until) : pollAt;
  progress.wakeAt = Math.min(progress.wakeAt, next ?? NEVER, readAt);
  do {
    // In short sleeps, because the wall clock may be set meanwhile.
    const ms = Math.min(Math.max(1, progress.wakeAt - clock.now()), pollAt - now);
    await progress.wakeup.waitFor(ms, clock, signal);
  } while (watch && isDone && clock.now() < progress.wakeAt && !signal.aborted);
}

/**
 * Handles what is due from the time `from` on, including entries that come due meanwhile. Resolves
 * to whether all were handled, and to the earliest time left if there are too many.
 */
async function scan(
  store: Store,
  clock: Clock,
  index: TimedIndex,
  from: number,
  signal: AbortSignal,
): Promise<{ readonly done: boolean; readonly left: number | undefined }> {
  const end = clock.now() + SCAN_MS_MAX;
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
 * The time of the first entry between `from` and `until`; {@link NEVER} for a foreign key,
 * behind which anything may be due.
 */
async function nextTime(
  store: Store,
  index: TimedIndex,
  from: number,
  now: number,
  until: number,
): Promise<number | undefined> {
  const start = from === 0 ? index.range(now).start : index.range(Math.min(from - 1, now)).end;
  const range = { start, end: index.range(until).end };
  const { entries } = await store.range(range, { limit: 1, keysOnly: true });
  return entries[0] && (index.timeOf(entries[0].key) ?? NEVER);
}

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
  // The range also has all overdue entries, and the deleted ones.
  const spotCheck = () => progress.note(clock.now() - 2 * SCAN_MS);
  const check = { everyMs: () => SCAN_MS, spotCheck };
  while (!signal.aborted) {
    const after = await currentRevision(store);
    const from = (await index.rescanFrom?.(clock.now())) ?? 0;
    const until = clock.now() + 2 * WATCH_MS;
    const ending = new AbortController();
    const end = () => ending.abort();
    if (signal.aborted) return;
    const forget = onAbort(signal, end);
    progress.watch = { until, end };
    progress.note(from);
    const limit = { clock, ms: WATCH_MS };
    const wait = { after, signal: ending.signal, limit, check };
    await untilKeys(store, [index.range(until)], wait, noteEntries)
      .catch(ignoreLostHistory)
      .finally(forget);
  }
}
