/**
 * Decides which worker takes what from a line, so that workers do not race for each permit. While a
 * limit has permits for all known tasks of the line, each worker takes the tasks of its own share.
 * Otherwise, one worker is the first to take from the line. Every worker may take what is still
 * there after a moment.
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { openLimits } from "../../../task/records/index-entries.ts";
import type { ReadyFeed } from "../ready-feed.ts";
import type { RetryHandoff } from "../retry-handoff.ts";
import { isInShare, type Share } from "../shares.ts";
import type { PermitView } from "./permit-view.ts";

/** How long a worker leaves a task to the one that should take it. */
export const PATIENCE_MS = 25;
/** Every worker may take tasks behind this many others. */
const BEFORE_MAX = 192;

/** The shares of a queue's workers, and the free permits. */
export interface SharingDeps {
  readonly clock: Clock;
  readonly retries: Pick<RetryHandoff, "waitMs">;
  readonly permits: Pick<PermitView, "room" | "hasSpare" | "obstacle">;
  /** The share of the queue's tasks that this worker takes before others do. */
  share(): Share;
  /** Whether this worker is the first to take from a line. */
  prefers(line: string): boolean;
}

/** A line from which several workers may take. */
export interface SharedLine {
  readonly key: string;
  readonly feed: ReadyFeed;
  /** The task that is left to another worker, and since when. */
  left?: { readonly key: string; readonly since: number };
}

/** The task that this worker should take now from a line whose first task, `head`, may start. */
export function ownOf(
  line: SharedLine,
  head: ReadyEntry,
  deps: SharingDeps,
): ReadyEntry | undefined {
  const isLeft = (entry: ReadyEntry) => deps.retries.waitMs(entry, "head") > 0;
  const own = nextInShare(line, head, deps);
  if (!own || !isLeft(own)) return own;
  // Two workers may each leave a retry to the other, so the head is not left to anybody.
  return isLeft(head) ? undefined : head;
}

function nextInShare(
  line: SharedLine,
  head: ReadyEntry,
  { clock, permits, share, prefers }: SharingDeps,
): ReadyEntry | undefined {
  const own = share();
  if (own.count === 1) return head;
  const { entries } = line.feed.window;
  const limits = openLimits(head.record, head.record);
  if (permits.room(limits) >= entries.length) {
    const next = entries.find(({ record }) => isInShare(own, record.id)) ?? entries[BEFORE_MAX];
    // The tasks of a line may differ in their costs.
    const hasCost = next?.record.limits?.some(({ cost }) => cost !== undefined);
    const lack = next && hasCost && permits.obstacle(openLimits(next.record, next.record), next);
    if (next && !lack) return next;
  } else if (permits.hasSpare(limits) || prefers(line.key)) return head;
  const now = clock.monotonic();
  if (line.left?.key !== head.key) line.left = { key: head.key, since: now };
  return now - line.left.since >= PATIENCE_MS ? head : undefined;
}
