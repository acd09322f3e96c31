/**
 * Two loops of the leading Beat that remove ended tasks whose retention is over.
 *
 * Each ended top-level task is listed in an entry under `expire/`, ordered by the minute in which
 * it may be removed. Every few seconds, a sweep reads the minutes that have passed since the
 * previous sweep, and removes their tasks in chunks. Each removal is one transaction, which applies
 * only if the task's entry is unchanged, or, if several tasks share the entry, only if the task's
 * state is. So any number of sweepers may run, and a task that was retried is left alone. The
 * transactions only delete, so they also work when etcd is out of space.
 *
 * Workflows (tasks with steps) have a loop of their own, because everything that belongs to them
 * has to be read first, and other tasks should not wait for that. A small workflow is removed in
 * one transaction as well; the steps of a large one are removed first.
 *
 * An entry can appear in a minute that was swept already: a worker's clock is behind, or a task
 * with no retention at all was not removed because its worker died. So every {@link FULL_MS} a full
 * sweep begins at the first existing entry. The other sweeps do not, because they would have to
 * step over all the deleted entries that are still in the store's history.
 *
 * Chunks are deleted one after the other as long as that is fast enough. For each {@link LATE_MS}
 * that the sweeper lags behind, one more is deleted in parallel, or the store would grow without
 * end.
 *
 * When the store is unavailable, the loop ends and is restarted with a full sweep. When the process
 * dies, the next leader's first sweep finds what is left.
 */

import { pause } from "../base/async/loop.ts";
import { MINUTE_MS, minuteOf } from "../base/time/minute.ts";
import { sweepEntries } from "../broker/sweep-entries.ts";
import type { Entry } from "../store/store.ts";
import { expireTime } from "../task/keys/keyspace.ts";
import { scanExpire } from "./expire-scan.ts";
import type { BeatDeps } from "./leadership.ts";

const SWEEP_MS = 5_000;
const FULL_MS = 300_000;
/** As long as one chunk at a time is enough, the sweep of a minute takes less than this. */
const LATE_MS = 15_000;
const CHUNKS_AT_ONCE_MAX = 3;
/** Chunks of workflows have few parts, so parallel ones may end up in one commit. */
const WORKFLOW_CHUNKS_MAX = 2;

/** Sweeps tasks without steps until `signal` aborts; throws what the store throws. */
export function runSweeper(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  return sweep(beat, false, signal);
}

/** Sweeps tasks with steps until `signal` aborts; throws what the store throws. */
export function runWorkflowSweeper(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  return sweep(beat, true, signal);
}

async function sweep(beat: BeatDeps, withSteps: boolean, signal: AbortSignal): Promise<void> {
  const { store, clock, random } = beat;
  const chunksMax = withSteps ? WORKFLOW_CHUNKS_MAX : CHUNKS_AT_ONCE_MAX;
  // The minute at which the next sweep begins; `undefined` for a full sweep.
  let from: number | undefined;
  for (let fullAt = clock.monotonic(); !signal.aborted;) {
    const until = minuteOf(clock.now());
    if (from === undefined) fullAt = clock.monotonic();
    for await (const entries of scanExpire(store, from, until, withSteps)) {
      if (signal.aborted) return;
      const atOnce = Math.min(chunksAtOnce(entries, clock.now()), chunksMax);
      await sweepEntries(store, beat, entries, signal, atOnce);
    }
    from = clock.monotonic() - fullAt < FULL_MS ? until : undefined;
    // The sweep took so long that another minute has passed.
    if (until < minuteOf(clock.now())) continue;
    await pause(beat, SWEEP_MS * (1 + random.next()), signal);
  }
}

/** One chunk, plus one for each `LATE_MS` that has passed since the end of the entries' minute. */
function chunksAtOnce(entries: readonly Entry[], now: number): number {
  const minute = expireTime(entries[0]?.key ?? "") ?? now;
  const late = Math.floor((now - minute - MINUTE_MS) / LATE_MS);
  return Math.max(late + 1, 1);
}
