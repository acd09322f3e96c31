/** Decides which watches share a read of the log. */
import { afterKey } from "../range.ts";
import type { Revision } from "../store.ts";
import type { Subscription } from "../watch-subscription.ts";

/**
 * Only this close to the newest revision do different positions share a read. The server checks
 * just the first of them, and further back a later one may have been lost in a restore.
 */
const RECENT_REVISIONS = 1_000;
/** Most revisions whose changes are fetched for a range although its watch does not need them. */
const OVERLAP_REVISIONS_MAX = 8;

/** A watch that may lack changes after `position`. */
export interface Behind {
  readonly watch: Subscription;
  readonly position: Revision;
}

/** One statement. None of its watches has a position below `after`. */
export interface LogRead {
  readonly after: Revision;
  readonly watches: Subscription[];
}

/** The reads that serve these watches. `newest` is the highest revision known to exist. */
export function logReadsFor(behind: readonly Behind[], newest: Revision): LogRead[] {
  const reads: LogRead[] = [];
  for (const one of behind.toSorted((a, b) => a.position - b.position)) {
    const last = reads.at(-1);
    if (last && mayReadFrom(last.after, one, newest)) last.watches.push(one.watch);
    else reads.push({ after: one.position, watches: [one.watch] });
  }
  return reads;
}

function mayReadFrom(after: Revision, { watch, position }: Behind, newest: Revision): boolean {
  if (position === after) return true;
  if (position > newest || newest - after > RECENT_REVISIONS) return false;
  const { range, feed } = watch;
  // The range has no changes between the feed's position and the watch's.
  return range.end === afterKey(range.start) || feed.position - after <= OVERLAP_REVISIONS_MAX;
}
