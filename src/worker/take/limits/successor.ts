/**
 * Finds the task to which a success passes its permit, under a limit of `running: 1`.
 *
 * The permit is then never free, so no other task can compete for it. That is fair only if none
 * would: a single subqueue waits for it, and no worker has tasks that this one does not see. In
 * every other case, the permit is freed and taken as usual.
 *
 * No guard can exclude a more urgent task that the worker has not heard of yet. But the watch
 * delivers it before the take, which arrives with the store's answer. So the successor waits for
 * that, and is given back unless it is still the first.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Part } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import type { Arbiter } from "../arbiter/arbiter.ts";
import type { TakingSource } from "../taking-source.ts";
import type { PermitView } from "./permit-view.ts";

const WATCH_LAG_MS_MAX = 500;

/** What {@link successorOf} needs of a worker. */
export interface SuccessorDeps {
  readonly permits: PermitView;
  readonly arbiter: Arbiter;
  followers(): readonly TakingSource[];
}

/** The next task for a permit. It stays in its blocked subqueue until its take is applied. */
export interface Successor {
  /** With the permit. */
  readonly entry: ReadyEntry;
  /** Whether no task went before it when it was taken at `revision`. */
  wasFirst(revision: Revision): Promise<boolean>;
}

/** The successor of an attempt that `end` ends; `undefined` if the permit must be freed. */
export function successorOf(
  { state, ready, fence }: Attempt,
  end: Part,
  { permits, arbiter, followers }: SuccessorDeps,
): Successor | undefined {
  const [key] = state.permits ?? [];
  const [limit] = ready.limits ?? [];
  if (key === undefined || !limit || ready.limits?.length !== 1) return undefined;
  // A handler that goes on keeps its permit, and so does a node that is down.
  if (!end.writes.some((write) => write.op === "delete" && write.key === key)) return undefined;
  if (!arbiter.candidates.seesAllTasks) return undefined;
  const semaphore = semaphoreOf(limit);
  const [first, rival] = followers().filter(({ window }) => window.mayNeed?.(semaphore));
  const head = rival ? undefined : first?.window.onlyHeadFor?.(semaphore);
  const [needed, further] = head?.record.limits ?? [];
  const passed = needed && !further && permits.passed(needed, key, fence);
  if (!head || !passed) return undefined;
  return {
    entry: { ...head, permits: passed },
    wasFirst: async (revision) =>
      (await first?.reaches?.(revision, WATCH_LAG_MS_MAX)) === true &&
      !followers().some(({ window }) => window.hasRivalOf?.(head, semaphore)),
  };
}
