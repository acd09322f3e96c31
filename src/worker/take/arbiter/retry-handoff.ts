/**
 * Makes a worker leave the retry of a task that has failed in it to the other workers.
 *
 * The worker itself may be the cause of the failure. It would normally get every attempt, because a
 * task is always offered first to the same worker, its owner. So this class remembers the failures,
 * and when the retry appears in the queue, {@link RetryHandoff.holdBack} tells the worker to hold
 * back for a bounded time. If no other worker can run the task, there is no wait. The wait depends
 * on where the retry is queued:
 *
 * - `shard`: in a shard (a partition of the queue) that the others may not be watching. The worker
 *   skips the retry. It announces that in its stored record, so that the next worker in line
 *   watches the shard.
 * - `head`: at the front of a strict queue, or of the tasks with the same limits. The retry keeps
 *   its position, and this worker takes nothing behind it. All workers watch these, so the wait is
 *   short.
 *
 * A workflow whose step has failed may be woken before that step's next try is due. The worker
 * leaves such a wake-up to the others only if the workflow could stay in memory until that try.
 *
 * A task is *paused* when a worker's code cannot continue it. That worker leaves every try to the
 * others while the pause lasts. Otherwise two workers with outdated code would pass the task back
 * and forth, beside one that can run it.
 */

import { remember } from "../../../base/collections/remember.ts";
import type { Clock } from "../../../base/time/clock.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import type { Arbiter } from "./arbiter.ts";

/** How long a retry is left to other workers that have a free slot, by where it is queued. */
const WAIT_MS = { shard: 1_500, head: 500 };
/** How long it is left to them if all are full, because one may have a free slot in a moment. */
const FULL_PEERS_MS = 150;
/** After `FULL_PEERS_MS`, the worker checks this often whether all others have become full. */
const RECHECK_MS = 50;
/** An announcement within this time of the last is not urgent: the others are still watching. */
const ANNOUNCED_MS = 3_500;
/**
 * If no other worker took a retry at the `head`, later ones there are not left to the others for
 * this long. Otherwise the waits would add up and stall the queue.
 */
const ASSUME_FULL_MS = 3_000;
const FAILURES_MAX = 50_000;

interface RetryHandoffDeps {
  readonly clock: Clock;
  /** How long a workflow that waits stays in this worker's memory. */
  readonly awakeMs: number;
  readonly arbiter: Pick<Arbiter, "hasPeerFor" | "hasPeerWithCapacity" | "wakeAt">;
  /** Stores in this worker's record how many retries it has left in its shards so far. */
  announce(count: number, isUrgent: boolean): void;
}

interface FailedAttempt {
  /** The count of attempts that the task's queue entry will show when it is retried. */
  readonly attempt: number;
  /** When the next try of a workflow's step is due, by the wall clock; 0 for a whole task. */
  readonly dueAt: number;
  /** The attempt has paused the task, or refused its input. */
  readonly isPause: boolean;
  /** Set when the retry is first seen in the queue. */
  wait?: Wait;
}

/** The wait during which one queue entry is left to the others. */
interface Wait {
  /** The revision of the entry. */
  readonly revision: Revision;
  /** By the monotonic clock. */
  readonly since: number;
  /** Whether the task's next entry gets a new wait: the retry was not due yet, or it is paused. */
  readonly repeats: boolean;
}

/** The tasks whose last attempt has failed in one worker. */
export class RetryHandoff {
  readonly #deps: RetryHandoffDeps;
  readonly #failures = new Map<string, FailedAttempt>();
  #announced = 0;
  #announcedAt = Number.NEGATIVE_INFINITY;
  #peersFullUntil = 0;

  constructor(deps: RetryHandoffDeps) {
    this.#deps = deps;
  }

  /** Notes how an attempt ends. Call it before the commit, which may make the retry ready. */
  noteOutcome({ id, state: { attempt } }: Attempt, outcome: Outcome): void {
    const isPause = outcome.kind === "snoozed" && outcome.pausedBy !== undefined;
    const noteFailure = (count: number, dueAt = 0) =>
      remember(this.#failures, id, { attempt: count, dueAt, isPause }, FAILURES_MAX);
    // A pause or a sleep uses no attempt, so the next queue entry shows the count before this one.
    const uncounted = attempt - 1;
    if (outcome.kind === "retry") noteFailure(attempt);
    else if (isPause) noteFailure(uncounted);
    else if (outcome.kind !== "asleep" || !outcome.failing) this.#failures.delete(id);
    // Without `retryAt`, no step has failed in this attempt, and the earlier note still holds.
    else if (outcome.retryAt !== undefined) noteFailure(uncounted, outcome.retryAt);
  }

  /**
   * For how long to leave the task to the others before calling this again; 0 if the worker may
   * take it now. The first call for a retry begins its wait, and the last one ends it.
   */
  holdBack(entry: ReadyEntry, where: "shard" | "head"): number {
    const failure = this.#failureToHandOff(entry);
    if (!failure) return 0;
    const { clock, arbiter } = this.#deps;
    const now = clock.monotonic();
    const { modRevision: revision } = entry;
    // Begin the wait.
    if (!failure.wait || (failure.wait.repeats && revision !== failure.wait.revision)) {
      if (where === "head" && now < this.#peersFullUntil) return 0;
      const repeats = failure.isPause || clock.now() < failure.dueAt;
      failure.wait = { revision, since: now, repeats };
      if (where === "shard") this.#announce(now);
    }
    // Continue it.
    const { since, repeats } = failure.wait;
    const endsAt = since + (arbiter.hasPeerWithCapacity(entry) ? WAIT_MS[where] : FULL_PEERS_MS);
    if (now < endsAt) {
      const recheckMs = Math.max(since + FULL_PEERS_MS - now, RECHECK_MS);
      const ms = Math.ceil(Math.min(endsAt - now, recheckMs));
      if (where === "head") arbiter.wakeAt(now + ms);
      return ms;
    }
    // End it: no other worker has taken the retry.
    if (!repeats) this.#failures.delete(entry.record.id);
    if (where === "head") this.#peersFullUntil = now + ASSUME_FULL_MS;
    return 0;
  }

  /** The failure of which this entry is the retry, if another worker should run that. */
  #failureToHandOff(entry: ReadyEntry): FailedAttempt | undefined {
    const { clock, awakeMs, arbiter } = this.#deps;
    const { id, attempt, pausedAt } = entry.record;
    const failure = attempt === undefined ? undefined : this.#failures.get(id);
    if (!failure || failure.attempt !== attempt || !arbiter.hasPeerFor(entry)) return undefined;
    const hasPauseEnded = failure.isPause && pausedAt === undefined;
    if (hasPauseEnded) return undefined;
    const sleepsBeforeNextTry = clock.now() + awakeMs < failure.dueAt;
    return sleepsBeforeNextTry ? undefined : failure;
  }

  #announce(now: number): void {
    this.#announced += 1;
    this.#deps.announce(this.#announced, now - this.#announcedAt > ANNOUNCED_MS);
    this.#announcedAt = now;
  }
}
