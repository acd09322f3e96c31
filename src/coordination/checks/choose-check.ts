/**
 * Decides how much the periodic check of a watch reads. Such a check finds lost events by comparing
 * the keys of the watched range with the events that were delivered. This file does no I/O.
 *
 * A *short* range fits into one small page, and is normally read at every check. A *long* range is
 * *sampled*: its first keys are read and the rest is counted. A count misses a lost overwrite, and
 * a lost create that cancels out a lost delete, so now and then a long range is *listed* in full.
 * Both reads make etcd scan the whole range. So they become rarer as the range grows, and are
 * skipped while the store is idle (`activity.ts`).
 *
 * A *heartbeat* is a key that the Beat rewrites periodically. Its events show that a watch works.
 */
import { IDLE_TRUST_MS } from "./activity.ts";

/** The maximum number of keys in a short range. */
export const SHORT_RANGE_MAX = 16;
/** A watch that normally gets heartbeats may have stopped if it delivers nothing for this long. */
export const SILENCE_MS = 15_000;
/** While nothing but heartbeats arrives, a short range is still read this often. */
const REREAD_MS = 55_000;
/** The pause after a sample of a long range is one millisecond per key, up to this maximum. */
const COUNT_PAUSE_MS_MAX = 120_000;
/** The pause after a listing is this long per key, but at least `LIST_PAUSE_MS_MIN`. */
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
  /** Whether the watch has ever delivered a heartbeat. */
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
  // `count` serves as a duration here: one millisecond per key.
  return sinceReadMs < Math.min(count, COUNT_PAUSE_MS_MAX) ? "none" : "sample";
}
