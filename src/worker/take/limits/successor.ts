/**
 * Under a limit of `running: 1`, lets a task that succeeds pass its permit directly to the next
 * waiting task, its *successor*. One commit then ends the one and takes the other. This file finds
 * the successor; `next-taker.ts` commits.
 *
 * The permit is never free in between, so no other task can compete for it. That is fair only if
 * none would. So exactly one subqueue (the tasks with the same limits and keys) must wait for the
 * permit, and no other worker may serve queues or task types that this one does not see. Otherwise
 * the permit is freed as usual.
 *
 * A more urgent task may have been enqueued that this worker has not heard of yet, and the commit
 * cannot check for that. But the worker's watch reports such a task before it reaches the revision
 * of the commit. So the successor waits for the watch to get there, and is requeued unless it is
 * still the first.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Part } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import type { Arbiter } from "../arbiter/arbiter.ts";
import type { TakingSource } from "../taking-source.ts";
import type { PermitView } from "./permit-view.ts";

/** The longest wait for the watch. After that, the successor is requeued. */
const WATCH_LAG_MS_MAX = 500;

/** What {@link successorOf} needs of a worker. */
export interface SuccessorDeps {
  readonly permits: PermitView;
  readonly arbiter: Arbiter;
  /** The shards and subqueues from which the worker takes tasks. */
  followers(): readonly TakingSource[];
}

/** The next task for a permit. It stays in its blocked subqueue until its take is applied. */
export interface Successor {
  /** The waiting task, with the permit that it takes over. */
  readonly entry: ReadyEntry;
  /** Whether no task went before it when it was taken at `revision`. */
  wasFirst(revision: Revision): Promise<boolean>;
}

/**
 * The successor of an attempt; `undefined` if the permit must be freed as usual. `end` is the
 * transaction that records the attempt's success.
 */
export function successorOf(
  { state, ready, fence }: Attempt,
  end: Part,
  { permits, arbiter, followers }: SuccessorDeps,
): Successor | undefined {
  const [key] = state.permits ?? [];
  const [limit] = ready.limits ?? [];
  if (key === undefined || !limit || ready.limits?.length !== 1) return undefined;
  // The end must free the permit. It does not if the handler still runs, or if the task's call may
  // still run on a node that is down.
  if (!end.writes.some((write) => write.op === "delete" && write.key === key)) return undefined;
  if (!arbiter.candidates.seesAllTasks) return undefined;
  // The semaphore names the permits of this limit and key.
  const semaphore = semaphoreOf(limit);
  const [first, rival] = followers().filter(({ window }) => window.mayNeed?.(semaphore));
  const head = rival ? undefined : first?.window.onlyHeadFor?.(semaphore);
  // The successor must have this one limit only. `fence` is when the attempt got the permit.
  const [needed, further] = head?.record.limits ?? [];
  const permit = needed && !further && permits.permitForSuccessor(needed, key, fence);
  if (!head || !permit) return undefined;
  return {
    entry: { ...head, permits: permit },
    wasFirst: async (revision) =>
      (await first?.reaches?.(revision, WATCH_LAG_MS_MAX)) === true &&
      !followers().some(({ window }) => window.hasRivalOf?.(head, semaphore)),
  };
}
