/**
 * Leaves the retry of a task that has failed in this worker to the other workers.
 *
 * The worker may be the cause, and would otherwise get every attempt, because a task keeps its
 * owner. So while another worker that can run the task has capacity, this one holds back, for a
 * bounded time. If no other worker can run the task, it does not wait.
 *
 * - In a **shard**, the retry is skipped meanwhile. This worker's record says that it has left one,
 *   so the next candidate follows the shard.
 * - In a **subqueue or a strict queue**, the retry keeps its position and this worker takes nothing
 *   behind it. All workers watch these, so the wait is short.
 *
 * A workflow may wake before the next try of its failed step is due. This worker leaves such a
 * wake-up to the others only if the workflow may stay awake until that try.
 *
 * A worker that has paused a task leaves every try to the others while that pause lasts. Otherwise
 * two workers of an old release would pass the task back and forth, beside one that can run it.
 */

import { remember } from "../../../base/collections/remember.ts";
import type { Clock } from "../../../base/time/clock.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import type { Arbiter } from "./arbiter.ts";

/** How long a retry is left to the others, by where this worker has found it. */
const WAIT_MS = { shard: 1_500, head: 500 };
/** It is also left this long to workers that are full, and may have capacity in a moment. */
const FULL_PEERS_MS = 150;
/** After that, it asks this often whether a worker with capacity has become full. */
const ASK_AGAIN_MS = 50;
/** The others watch for further retries for longer than this after an announcement. */
const ANNOUNCED_MS = 3_500;
/** If nobody took the head, the others count as full for this long, so that waits do not add up. */
const ASSUME_FULL_MS = 3_000;
const FAILURES_MAX = 50_000;

interface RetryHandoffDeps {
  readonly clock: Clock;
  /** How long a workflow that waits stays in this worker's memory. */
  readonly awakeMs: number;
  readonly arbiter: Pick<Arbiter, "hasPeerFor" | "hasPeerWithCapacity" | "wakeAt">;
  /** Tells the other workers how many retries this one has left in its shards so far. */
  announce(count: number, isUrgent: boolean): void;
}

interface FailedAttempt {
  /** The count of attempts in the ready entry of its retry. */
  readonly attempt: number;
  /** When the next try of a workflow's step is due; 0 for the retry of a whole task. */
  readonly dueAt: number;
  /** The attempt has paused the task, or refused its input. */
  readonly isPause: boolean;
  /** Set when the task is first seen ready. */
  wait?: Wait;
}

/** The time for which one ready entry is left to the others. */
interface Wait {
  readonly revision: Revision;
  readonly since: number;
  /** A later entry is left to the others too: the retry was not due yet, or the task is paused. */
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
  ending({ id, state: { attempt } }: Attempt, outcome: Outcome): void {
    const isPause = outcome.kind === "snoozed" && outcome.pausedBy !== undefined;
    const note = (count: number, dueAt = 0) =>
      remember(this.#failures, id, { attempt: count, dueAt, isPause }, FAILURES_MAX);
    if (outcome.kind === "retry") note(attempt);
    else if (outcome.kind === "asleep" && outcome.failing) {
      // A sleep uses no attempt. If no step has failed in this one, an earlier note still holds.
      if (outcome.retryAt !== undefined) note(attempt - 1, outcome.retryAt);
    } else if (isPause) note(attempt - 1);
    else this.#failures.delete(id);
  }

  /** For how long this worker leaves the task to the others before it asks again; 0: not at all. */
  waitMs(entry: ReadyEntry, where: "shard" | "head"): number {
    const { id, attempt, pausedAt } = entry.record;
    const failure = attempt === undefined ? undefined : this.#failures.get(id);
    if (!failure || failure.attempt !== attempt || !this.#deps.arbiter.hasPeerFor(entry)) return 0;
    if (failure.isPause && pausedAt === undefined) return 0;
    const { clock, awakeMs, arbiter } = this.#deps;
    if (clock.now() + awakeMs < failure.dueAt) return 0;
    const now = clock.monotonic();
    const { modRevision: revision } = entry;
    if (!failure.wait || (failure.wait.repeats && revision !== failure.wait.revision)) {
      if (where === "head" && now < this.#peersFullUntil) return 0;
      const repeats = failure.isPause || clock.now() < failure.dueAt;
      failure.wait = { revision, since: now, repeats };
      if (where === "shard") this.#announce(now);
    }
    const hasCapacity = arbiter.hasPeerWithCapacity(entry);
    const leftMs = failure.wait.since + (hasCapacity ? WAIT_MS[where] : FULL_PEERS_MS) - now;
    if (leftMs > 0) {
      const askMs = Math.max(failure.wait.since + FULL_PEERS_MS - now, ASK_AGAIN_MS);
      const ms = Math.ceil(Math.min(leftMs, askMs));
      if (where === "head") arbiter.wakeAt(now + ms);
      return ms;
    }
    if (!failure.wait.repeats) this.#failures.delete(id);
    if (where === "head") this.#peersFullUntil = now + ASSUME_FULL_MS;
    return 0;
  }

  #announce(now: number): void {
    this.#announced += 1;
    this.#deps.announce(this.#announced, now - this.#announcedAt > ANNOUNCED_MS);
    this.#announcedAt = now;
  }
}
