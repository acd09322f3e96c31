/**
 * Decides how a watch is checked in a round. No I/O.
 *
 * A short range is read in one page. The keys of a long one are counted. That misses an overwrite
 * and losses that cancel out, so they are also listed now and then. Both make etcd scan the whole
 * range, and are skipped while the store is idle (`activity.ts`).
 */
import { IDLE_TRUST_MS } from "./activity.ts";

/** Most keys of a short range, which one page shows whole. */
export const SHORT_RANGE_MAX = 16;
/** A watch with a heartbeat is silent after this time. */
export const SILENCE_MS = 15_000;
/** While nothing but heartbeats arrives, a short range is still read this often. */
const REREAD_MS = 55_000;
/** The pause after a count: a millisecond for each key, up to this time. */
const COUNT_PAUSE_MS_MAX = 120_000;
/** The pause after a listing: this time for each key, and at least the other. */
const LIST_PAUSE_MS_PER_KEY = 5;
const LIST_PAUSE_MS_MIN = 8 * 60_000;

/** What is known of a watch. */
export interface WatchFacts {
  /** The number of keys in its range, according to its events. */
  readonly count: number;
  /** The times since its range was last read, since it was listed, and since its last batch. */
  readonly sinceReadMs: number;
  readonly sinceListMs: number;
  readonly sinceBatchMs: number;
  /** Whether it has delivered anything but heartbeats since that read, or has missed a change. */
  readonly hasChanges: boolean;
  readonly hasHeartbeat: boolean;
  /** Whether the store is known to have been idle since that read, and since that listing. */
  readonly isIdleSinceRead: boolean;
  readonly isIdleSinceList: boolean;
}

/** `sample`: read the first keys, and count the others. `list`: read all keys. */
export function chooseCheck(watch: WatchFacts): "sample" | "list" | "none" {
  const { count, sinceReadMs, sinceListMs, hasChanges, hasHeartbeat } = watch;
  if (count <= SHORT_RANGE_MAX) {
    const hasOnlyHeartbeats = hasHeartbeat && !hasChanges && watch.sinceBatchMs < SILENCE_MS;
    return hasOnlyHeartbeats && sinceReadMs < REREAD_MS ? "none" : "sample";
  }
  const listPauseMs = Math.max(LIST_PAUSE_MS_MIN, count * LIST_PAUSE_MS_PER_KEY);
  if (sinceListMs >= (watch.isIdleSinceList ? IDLE_TRUST_MS : listPauseMs)) return "list";
  if (watch.isIdleSinceRead && !hasChanges) return "none";
  return sinceReadMs < Math.min(count, COUNT_PAUSE_MS_MAX) ? "none" : "sample";
}
