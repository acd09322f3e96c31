/**
 * Decides whether this worker or another one takes the next task from a subqueue: a queue's waiting
 * tasks with the same limits and keys, such as those of one customer.
 *
 * All workers of a queue watch all its subqueues, so they would race for the same tasks. To avoid
 * that, they take turns by a list of candidates (`arbiter.ts`). Which list depends on the permits:
 *
 * - With 10 free permits for 5 tasks, each task has its own list, so workers take side by side.
 * - With 2 free permits for 5 tasks, permits are *scarce*. Only the first task may start, and the
 *   whole subqueue has one list.
 * - Subqueues that wait for the last permits of a shared limit all have the same list.
 *
 * If this worker may take no task of a subqueue yet, it *leaves* the subqueue to the others, until
 * its turn comes or some worker becomes full or free. It may *claim* the subqueue back earlier, if
 * it has nothing else to do or would otherwise take a lower priority.
 *
 * A `level` is a priority as text, smallest first. A `semaphore` names one limit and key.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { isPreemptibleIdle, type ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import { semaphoreOf, subqueueOf, subqueuePrefix } from "../../../task/keys/limit-keys.ts";
import { priorityTextOf, readyOrder } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import type { PermitView } from "../limits/permit-view.ts";
import { type CachedSubqueue, limitsNeeded } from "../limits/subqueue.ts";
import { type Arbiter, AT_ONCE, type Eligibility, YIELD_MS } from "./arbiter.ts";
import { listFor } from "./candidates.ts";
import { youngerByHeadStart } from "./own-first.ts";
import type { RetryHandoff } from "./retry-handoff.ts";

/**
 * If a limit that several subqueues share has at most this many free permits, one worker is first
 * in line for all of them.
 */
const LAST_PERMITS = 4;

/** What a {@link SubqueueChoice} needs of its worker. */
export interface SubqueueChoiceDeps {
  readonly runtime: Runtime;
  readonly arbiter: Arbiter;
  /** Tells for how long to leave the retry of a task that has failed here to other workers. */
  readonly retries: Pick<RetryHandoff, "holdBack">;
  readonly permits: Pick<PermitView, "available" | "hasSpare" | "obstacle" | "revision">;
  /** Whether the queue has strict order. Then every worker tries for its first task. */
  isStrict(): boolean;
}

/** A task of a subqueue, and when this worker may take it. */
export interface ChosenTask {
  readonly entry: ReadyEntry;
  readonly eligible: Eligibility;
}

/** The choices of one worker among the subqueues of one queue. */
export class SubqueueChoice {
  /** The revision from which the subqueues were first watched. */
  watchedFrom: Revision = 0;
  readonly #deps: SubqueueChoiceDeps;
  readonly #left = new Map<CachedSubqueue, ChosenTask>();
  /**
   * The left subqueues need another look at this time, or when the arbiter's version differs from
   * `#leftVersion`.
   */
  #leftUntil = Number.POSITIVE_INFINITY;
  #leftVersion = 0;
  /** The most urgent level among the left subqueues, or a more urgent one. */
  #leftLevel: string | undefined;
  #takenByOtherAt = Number.NEGATIVE_INFINITY;

  constructor(deps: SubqueueChoiceDeps) {
    this.#deps = deps;
  }

  /** The subqueues that are left to other workers, each with the task that this one would take. */
  get left(): ReadonlyMap<CachedSubqueue, ChosenTask> {
    return this.#left;
  }

  /**
   * Called for a subqueue whose `head` has its permits available. Returns the task to take now. If
   * there is none for this worker, records the subqueue as left and returns `undefined`.
   */
  choose(subqueue: CachedSubqueue, head: ReadyEntry): ChosenTask | undefined {
    const { arbiter, runtime, permits, isStrict } = this.#deps;
    const now = runtime.clock.monotonic();
    // The subqueue has waited for a permit, so the candidates' waits count from now.
    if (subqueue.wasBlocked) {
      subqueue.wasBlocked = false;
      subqueue.startableSince = { at: now, revision: permits.revision };
      subqueue.claimed = undefined;
    }
    const isShared = arbiter.candidates.peersIn(head.position.queue).all.length > 0 && !isStrict();
    let chosen = isShared
      ? this.#bestTask(subqueue, head, now)
      : { entry: head, eligible: AT_ONCE };
    const since = subqueue.startableSince;
    if (isPreemptibleIdle(head) && since && chosen.eligible.at < since.at + YIELD_MS) {
      // The head is an idle task that could be preempted. An ordinary task of another queue may
      // wait for the same freed permit, and would stop the idle one for it. So that task gets a
      // moment to go first.
      const at = since.at + YIELD_MS;
      chosen = { entry: chosen.entry, eligible: { ...chosen.eligible, at } };
    }
    const takeAt = this.#timeToTake(subqueue, head, chosen, now);
    if (takeAt <= now) return chosen;
    const level = priorityTextOf(chosen.entry.position);
    if (this.#left.size === 0) this.#leftVersion = arbiter.version;
    if (this.#leftLevel === undefined || level < this.#leftLevel) this.#leftLevel = level;
    this.#left.set(subqueue, chosen);
    this.#leftUntil = Math.min(this.#leftUntil, takeAt);
    arbiter.wakeAt(takeAt);
    return undefined;
  }

  /** The time at which this worker is eligible for the task, unless it has a reason to yield. */
  #timeToTake(subqueue: CachedSubqueue, head: ReadyEntry, task: ChosenTask, now: number): number {
    if (this.#isRetryForOthers(task.entry)) return now + YIELD_MS;
    const { at, isFirst } = task.eligible;
    const mustStartByAge = !subqueue.isKeyed && !subqueue.isScarce;
    if (at > now || isFirst || mustStartByAge || !this.#areOthersTaking(now)) return at;
    // In a backlog, all workers are eligible for every task. So while others are taking, this one
    // yields for a moment where it is not the first candidate.
    if (subqueue.yieldedHead?.key !== head.key) subqueue.yieldedHead = { key: head.key, at: now };
    return subqueue.yieldedHead.at + this.#deps.arbiter.contestedMs;
  }

  /** The semaphore whose last permits this subqueue and others wait for, if there is one. */
  contestedSemaphore(subqueue: CachedSubqueue, head: ReadyEntry): string | undefined {
    const limit = this.#contestedLimit(subqueue, head);
    return limit && limit.kind !== "starts" ? subqueue.lastBlockedOn : undefined;
  }

  /**
   * Returns the semaphore of one of these limits if the left subqueues will use up its free
   * permits. Only limits without a key are considered.
   */
  semaphoreUsedUpByOthers(limits: readonly LimitRecord[]): string | undefined {
    for (const limit of limits) {
      if (limit.key !== undefined || this.#left.size === 0) continue;
      let available = this.#deps.permits.available([limit]);
      for (const { entry } of this.#left.values()) {
        if (entry.record.limits?.some(({ name }) => name === limit.name)) available -= 1;
        if (available <= 0) return semaphoreOf(limit);
      }
    }
    return undefined;
  }

  /**
   * For a subqueue with several limits: the limit that it last had to wait for, if only a few of
   * its permits are free.
   */
  #contestedLimit({ lastBlockedOn }: CachedSubqueue, head: ReadyEntry): LimitRecord | undefined {
    const limits = lastBlockedOn === undefined ? [] : limitsNeeded(head);
    if (limits.length < 2) return undefined;
    const limit = limits.find((each) => semaphoreOf(each) === lastBlockedOn);
    return limit && this.#deps.permits.available([limit]) <= LAST_PERMITS ? limit : undefined;
  }

  noteTakeByOther(subqueue: CachedSubqueue, revision: Revision): void {
    this.#takenByOtherAt = this.#deps.runtime.clock.monotonic();
    if (subqueue.isScarce) subqueue.startableSince = { at: this.#takenByOtherAt, revision };
  }

  forget(subqueue: CachedSubqueue): void {
    this.#left.delete(subqueue);
  }

  /** Returns the left subqueues if they need another look, and forgets them. */
  drainDue(): readonly CachedSubqueue[] {
    const { arbiter, runtime } = this.#deps;
    const isDue = this.#left.size === 0 || runtime.clock.monotonic() >= this.#leftUntil;
    if (isDue || arbiter.version !== this.#leftVersion) return this.#drain();
    arbiter.wakeAt(this.#leftUntil);
    return [];
  }

  #drain(): readonly CachedSubqueue[] {
    const subqueues = [...this.#left.keys()];
    this.#left.clear();
    this.#leftUntil = Number.POSITIVE_INFINITY;
    this.#leftLevel = undefined;
    return subqueues;
  }

  /**
   * Chooses a left subqueue to take from after all. With a `level`, the worker is about to take a
   * task of that level, and the subqueue must have a more urgent one for which the worker is
   * eligible or which is overdue. Without one, the worker has found no other task, and must be
   * eligible.
   */
  claimAbove(level: string | undefined): CachedSubqueue | undefined {
    const { arbiter, runtime } = this.#deps;
    const isNoneMoreUrgent = level && (this.#leftLevel === undefined || level <= this.#leftLevel);
    if (this.#left.size === 0 || isNoneMoreUrgent) return undefined;
    const now = runtime.clock.monotonic();
    const mayClaim = ({ entry, eligible }: ChosenTask, { feed, claimed }: CachedSubqueue) => {
      // This task was claimed before and left again, so another claim would change nothing.
      if (entry === claimed) return false;
      if (level === undefined) return eligible.at <= now;
      // An old task may wait behind a new one of a higher priority.
      const isOverdue = (each: ReadyEntry) =>
        priorityTextOf(each.position) < level && arbiter.isOverdue(each, this.watchedFrom);
      if (priorityTextOf(entry.position) >= level) return false;
      return eligible.at <= now || feed.window.entries.some(isOverdue);
    };
    const subqueues = [...this.#left].filter(
      ([subqueue, chosen]) => mayClaim(chosen, subqueue) && !this.#isRetryForOthers(chosen.entry),
    );
    if (subqueues.length === 0) return undefined;
    // At random, because other workers are choosing among the same subqueues.
    const [subqueue, { entry }] = this.#randomOf(subqueues);
    subqueue.claimed = entry;
    return subqueue;
  }

  /** The best task of the subqueue for this worker: one that it may take now, or else soonest. */
  #bestTask(subqueue: CachedSubqueue, head: ReadyEntry, now: number): ChosenTask {
    const { arbiter, permits } = this.#deps;
    const { entries } = subqueue.feed.window;
    const limits = limitsNeeded(head);
    const { startableSince: since, claimed } = subqueue;
    const semaphore = this.contestedSemaphore(subqueue, head);
    subqueue.isScarce = semaphore !== undefined || permits.available(limits) < entries.length;
    if (claimed && entries.includes(claimed)) {
      const goesFirst = !subqueue.isScarce && this.#mayOvertakeHead(head, claimed);
      return { entry: goesFirst ? claimed : head, eligible: AT_ONCE };
    }
    // This worker holds an unused permit, for which no other worker can compete.
    if (subqueue.isScarce && permits.hasSpare(limits)) return { entry: head, eligible: AT_ONCE };
    if (since && since.revision > permits.revision && now < since.at + YIELD_MS) {
      // Another worker has just taken a task, and the permit that it used still looks free here.
      return { entry: head, eligible: { at: since.at + YIELD_MS, isFirst: false } };
    }
    if (!subqueue.isScarce) return this.#bestOfAll(subqueue, now);
    // Subqueues that share the contested limit must agree on one list. They all use that of the
    // subqueue whose tasks have only this limit.
    const { queue } = head.position;
    const contested = this.#contestedLimit(subqueue, head);
    const key = contested ? subqueuePrefix(queue, subqueueOf([contested])) : subqueue.key;
    const candidates = arbiter.candidates.ofSubqueue(queue, key);
    return { entry: head, eligible: arbiter.eligibility(head, candidates, since) };
  }

  /**
   * Chooses among tasks that all have permits: preferably one for which this worker is the first
   * candidate, else any for which it is eligible, else the one for which it will be eligible
   * soonest.
   */
  #bestOfAll({ feed, startableSince: since }: CachedSubqueue, now: number): ChosenTask {
    const { arbiter } = this.#deps;
    const { entries } = feed.window;
    const head = entries[0] as ReadyEntry;
    const shares = arbiter.candidates.ofLimited(head.position.queue);
    const eligibleNow: ChosenTask[] = [];
    let soonest: ChosenTask | undefined;
    /** Only tasks up to this order may be preferred to the oldest eligible one: 2 s younger. */
    let latestOrder: string | undefined;
    for (const entry of entries) {
      if (!this.#mayOvertakeHead(head, entry) || this.#isRetryForOthers(entry)) continue;
      const eligible = arbiter.eligibility(entry, listFor(entry, shares), since);
      if (eligible.at > now) {
        if (!soonest || eligible.at < soonest.eligible.at) soonest = { entry, eligible };
        continue;
      }
      if (latestOrder !== undefined && latestOrder < readyOrder(entry.key)) break;
      if (eligible.isFirst) return { entry, eligible };
      latestOrder ??= youngerByHeadStart(readyOrder(entry.key));
      eligibleNow.push({ entry, eligible });
    }
    if (eligibleNow.length > 1 && this.#areOthersTaking(now)) return this.#randomOf(eligibleNow);
    return eligibleNow[0] ?? soonest ?? { entry: head, eligible: AT_ONCE };
  }

  /**
   * Whether `entry` may start ahead of `head`. It must have the same priority, and if it has a
   * cost, that must fit its budgets.
   */
  #mayOvertakeHead(head: ReadyEntry, entry: ReadyEntry): boolean {
    if (entry === head) return true;
    const { position, record } = entry;
    if (position.priority !== head.position.priority || position.idle !== head.position.idle) {
      return false;
    }
    const hasCost = record.limits?.some(({ cost }) => cost !== undefined);
    return !hasCost || !this.#deps.permits.obstacle(limitsNeeded(entry), entry);
  }

  #isRetryForOthers(entry: ReadyEntry): boolean {
    return this.#deps.retries.holdBack(entry, "head") > 0;
  }

  #areOthersTaking(now: number): boolean {
    return now - this.#takenByOtherAt < this.#deps.arbiter.contestedMs;
  }

  #randomOf<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#deps.runtime.random.next() * items.length)] as Item;
  }
}
