/**
 * Groups the watches that have to read the log, so that they need few statements.
 *
 * A watch's *position* is the revision up to which it has all changes of its key range. One
 * statement reads the changes after one revision for several ranges. Watches at the same position
 * always share a statement. A watch at a later position joins an earlier one if that fetches few
 * changes which it already has.
 */
import { afterKey } from "../range.ts";
import type { Revision } from "../store.ts";
import type { Subscription } from "../watch-subscription.ts";

/**
 * Different positions share a read only within this distance of the newest revision. The server
 * checks only that the lowest position exists, and further back a higher one may have been lost in
 * a restore.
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

/** Whether a watch may join the read that begins after the revision `after`. */
function mayReadFrom(after: Revision, { watch, position }: Behind, newest: Revision): boolean {
  if (position === after) return true;
  if (position > newest || newest - after > RECENT_REVISIONS) return false;
  const { range, feed } = watch;
  // A range of a single key always joins. For others, the changes that would be fetched twice end
  // at `feed.position`: between that and `position`, the range is known to have none.
  return range.end === afterKey(range.start) || feed.position - after <= OVERLAP_REVISIONS_MAX;
}
