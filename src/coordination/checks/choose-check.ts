/**
 * Decides how a watch is checked in a round. No I/O.
 *
 * A read costs etcd all keys of its range, and a new watch costs it all changes since its start. So
 * the cheaper one is chosen, and neither if heartbeats show that the watch lives.
 */

/** Most keys of a short range, which one page shows whole. */
export const SHORT_RANGE_MAX = 16;
/** A watch with a heartbeat is silent after this time. */
export const SILENCE_MS = 15_000;
/** While nothing but heartbeats arrives, a short range is still read this often. */
const REREAD_MS = 55_000;
/** A long range is read this often in any case, because two watches in a row may be silent. */
const RECOUNT_MS = 6 * 3_600_000;
/** The pause after a count: a millisecond for each key, up to this time. */
const COUNT_PAUSE_MS_MAX = 120_000;

/** What is known of a watch. */
export interface WatchFacts {
  /** The number of keys in its range, according to its events. */
  readonly count: number;
  /** The times since its range was last read, and since its last batch. */
  readonly sinceReadMs: number;
  readonly sinceBatchMs: number;
  /** Whether it has delivered anything but heartbeats since that read, or has missed a change. */
  readonly hasChanges: boolean;
  readonly hasHeartbeat: boolean;
  /** Whether it is a backlog, and a new watch would have few revisions to pass. */
  readonly isCheapToReopen: boolean;
}

/**
 * `compare`: read the range. If the watch is silent, `heartbeat` reads only that key, and `reopen`
 * replaces the watch without a read.
 */
export function chooseCheck(watch: WatchFacts): "compare" | "heartbeat" | "reopen" | "none" {
  const { count, sinceReadMs, hasChanges, hasHeartbeat } = watch;
  if (count <= SHORT_RANGE_MAX) {
    const hasOnlyHeartbeats = hasHeartbeat && !hasChanges && watch.sinceBatchMs < SILENCE_MS;
    return hasOnlyHeartbeats && sinceReadMs < REREAD_MS ? "none" : "compare";
  }
  const isUnchanged = !hasChanges && sinceReadMs < RECOUNT_MS;
  if (isUnchanged && hasHeartbeat) return "heartbeat";
  if (isUnchanged && watch.isCheapToReopen) return "reopen";
  return sinceReadMs < Math.min(count, COUNT_PAUSE_MS_MAX) ? "none" : "compare";
}
