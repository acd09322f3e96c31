/**
 * Handles an index that is ordered by time: passes on its entries when they are due.
 *
 * On etcd a read also costs the deleted keys of its range, so a scan covers only what has come due
 * since the previous one. Unless something is known to be due, a single read of the next entry
 * shows that no scan is needed. Then the loop sleeps until the next known entry is due, at most
 * {@link SCAN_MS}. To notice new entries in time, the near future is watched: an entry that is due
 * within {@link NEAR_MS} wakes the loop, and one that is due already makes the next scan start
 * earlier. Every {@link WATCH_MS} the watch is opened again at the newest revision, followed by a
 * scan of everything that is due, so nothing is missed in between. Entries for next week cost
 * nothing: no event, no memory, no read.
 *
 * Never early: an entry is handled when the wall clock of this process has reached its time. A
 * watch that fell silent costs at most the time until the next scan. When the store is away, the
 * surrounding loop restarts this one with a scan of everything.
 */

import { type Runtime, runLoop } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import type { Clock } from "../base/time/clock.ts";
import { ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import type { Entry, Store } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { Backlog, type IndexOrder } from "./backlog.ts";

const SCAN_MS = 5_000;
/** A longer scan is interrupted and started again, because earlier entries may have been added. */
const SCAN_MS_MAX = 2_000;
/** Pause before unhandled entries are passed on again. */
const AGAIN_MS = 1_000;
const NEAR_MS = 20_000;
const WATCH_MS = 10_000;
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
}

/** Handles the index until `signal` aborts; throws what the store throws. */
export async function runTimedIndex(
  store: Store,
  runtime: Runtime,
  index: TimedIndex,
  signal: AbortSignal,
): Promise<void> {
  const outlook = new IndexProgress();
  const ended = new AbortController();
  const ends = AbortSignal.any([signal, ended.signal]);
  const watching = runLoop(`${index.name} watch`, runtime, ends, (until) =>
    watchNear(store, runtime, index, outlook, until),
  );
  try {
    while (!signal.aborted) await pollOnce(store, runtime, index, outlook, signal);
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

  /** Notes a new entry, or that there may be entries from this time on. */
  note(time: number): void {
    this.from = Math.min(this.from, time);
    if (time < this.wakeAt) this.wakeup.wake();
  }
}

async function pollOnce(
  store: Store,
  { clock, random }: Runtime,
  index: TimedIndex,
  outlook: IndexProgress,
  signal: AbortSignal,
): Promise<void> {
  const now = clock.now();
  const { from } = outlook;
  outlook.from = Math.max(from, now + 1);
  outlook.wakeAt = NEVER;
  let { next } = outlook;
  if (next === undefined || next > now) next = await nextTime(store, index, from, now);
  if (next !== undefined && (next <= now || next === NEVER)) {
    const { done, left } = await scan(store, clock, index, from, signal);
    if (!done) outlook.from = Math.min(outlook.from, from);
    if (left !== undefined) {
      outlook.from = Math.min(outlook.from, left);
      outlook.next = left;
      return;
    }
    next = await nextTime(store, index, now + 1, now);
  }
  outlook.next = next;
  const pollMs = outlook.from > now ? SCAN_MS : AGAIN_MS;
  outlook.wakeAt = Math.min(next ?? NEVER, now + pollMs * (0.75 + random.next() / 2));
  await outlook.wakeup.waitFor(Math.max(1, outlook.wakeAt - clock.now()), clock, signal);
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
 * The time of the first entry between `from` and the next scan; {@link NEVER} for a foreign key,
 * behind which anything may be due.
 */
async function nextTime(
  store: Store,
  index: TimedIndex,
  from: number,
  now: number,
): Promise<number | undefined> {
  const start = from === 0 ? index.range(now).start : index.range(Math.min(from - 1, now)).end;
  const range = { start, end: index.range(now + 2 * SCAN_MS).end };
  const { entries } = await store.range(range, { limit: 1 });
  return entries[0] && (index.timeOf(entries[0].key) ?? NEVER);
}

async function watchNear(
  store: Store,
  { clock }: Runtime,
  index: TimedIndex,
  outlook: IndexProgress,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const after = await currentRevision(store);
    outlook.note(0);
    const wait = { after, signal, limit: { clock, ms: WATCH_MS } };
    await untilKeys(store, [index.range(clock.now() + NEAR_MS)], wait, ({ events }) => {
      for (const event of events) {
        const time = event.type === "put" ? index.timeOf(event.key) : undefined;
        if (time !== undefined) outlook.note(time);
      }
    }).catch(ignoreLostHistory);
  }
}
