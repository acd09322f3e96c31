/**
 * Groups the watches that have to read the log, so that they need few statements.
 *
 * A watch's *position* is the revision up to which it has all changes of its key range. One
 * statement reads the changes after one revision for several ranges. Watches at the same position
 * always share a statement. A watch at 120 joins a read after 100 only if that fetches few changes
 * which it already has: for example, if its last change was at 103.
 */
import { isSingleKey } from "../range.ts";
import type { Revision } from "../store.ts";
import type { Subscription } from "../watch-subscription.ts";

/**
 * The server checks only that it still has the lowest position of a read. An old position may have
 * been lost in a restore, so a watch joins an earlier read only this close to the newest revision.
 */
const RECENT_REVISIONS = 1_000;
/** Most revisions whose changes are fetched for a range although its watch does not need them. */
const OVERLAP_REVISIONS_MAX = 8;

/** A watch that may lack changes after `position`. */
export interface LaggingWatch {
  readonly watch: Subscription;
  readonly position: Revision;
}

/** One statement. None of its watches has a position below `after`. */
export interface LogRead {
  readonly after: Revision;
  readonly watches: Subscription[];
}

/** The reads that serve these watches. `newest` is the highest revision known to exist. */
export function logReadsFor(watches: readonly LaggingWatch[], newest: Revision): LogRead[] {
  const reads: LogRead[] = [];
  for (const lagging of watches.toSorted((a, b) => a.position - b.position)) {
    const last = reads.at(-1);
    if (last && mayJoin(lagging, last, newest)) last.watches.push(lagging.watch);
    else reads.push({ after: lagging.position, watches: [lagging.watch] });
  }
  return reads;
}

function mayJoin({ watch, position }: LaggingWatch, { after }: LogRead, newest: Revision): boolean {
  if (position === after) return true;
  if (position > newest || newest - after > RECENT_REVISIONS) return false;
  // The feed is the watch's buffer. From its position to the watch's, the range has no changes.
  const lastChangeAtMost = watch.feed.position;
  return isSingleKey(watch.range) || lastChangeAtMost - after <= OVERLAP_REVISIONS_MAX;
}
