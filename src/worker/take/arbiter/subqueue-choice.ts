/**
 * Decides which worker takes from a subqueue of tasks with limits. All workers of a queue follow
 * all its subqueues, so they use the candidate lists of `arbiter.ts` to avoid racing.
 *
 * While a limit has permits for all known tasks of a subqueue, each task has its own candidates.
 * Otherwise permits are *scarce*: only the head may start, and the whole subqueue has one list. So
 * do all subqueues that wait for the last permits of a limit that they share.
 *
 * A subqueue without a task for this worker is *left* to the others, until this one is eligible or
 * the busy flags change. In a backlog, all workers are full and any may take any task. While others
 * are taking, the worker then prefers subqueues with a task that it owns, for a short time. It
 * skips no subqueue without keys that has permits, because such tasks start by age.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { givesBack, type ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import { semaphoreOf, subqueueOf, subqueuePrefix } from "../../../task/keys/limit-keys.ts";
import { levelOf, readyOrder } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import type { PermitView } from "../limits/permit-view.ts";
import { type CachedSubqueue, limitsNeeded } from "../limits/subqueue.ts";
import {
  type Arbiter,
  AT_ONCE,
  type Eligibility,
  type StartableSince,
  YIELD_MS,
} from "./arbiter.ts";
import { listFor } from "./candidates.ts";
import { amongOwn } from "./own-first.ts";
import type { RetryHandoff } from "./retry-handoff.ts";

/** Up to this many free permits of a limit that several subqueues share go to one worker. */
const LAST_PERMITS = 4;

/** Dependencies of a {@link SubqueueChoice}. */
export interface SubqueueChoiceDeps {
  readonly runtime: Runtime;
  readonly arbiter: Arbiter;
  readonly retries: Pick<RetryHandoff, "waitMs">;
  readonly permits: Pick<PermitView, "available" | "hasSpare" | "obstacle" | "revision">;
  /** Whether every worker takes the first task of the queue. */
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
  /** The left subqueues need another look at this time, or with another version of the arbiter. */
  #leftUntil = Number.POSITIVE_INFINITY;
  #leftVersion = 0;
  /** No left subqueue is more urgent than this. */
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
   * The task to take now from a subqueue whose `head` may start; `undefined`: the subqueue is left.
   */
  choose(subqueue: CachedSubqueue, head: ReadyEntry): ChosenTask | undefined {
    const { arbiter, runtime, permits, isStrict } = this.#deps;
    const now = runtime.clock.monotonic();
    if (subqueue.wasBlocked) {
      subqueue.wasBlocked = false;
      subqueue.since = { at: now, revision: permits.revision };
      subqueue.claimed = undefined;
    }
    const isShared = arbiter.candidates.peersIn(head.position.queue).all.length > 0 && !isStrict();
    let chosen = isShared ? this.#next(subqueue, head, now) : { entry: head, eligible: AT_ONCE };
    if (givesBack(head) && subqueue.since && chosen.eligible.at < subqueue.since.at + YIELD_MS) {
      // A task of another queue may wait for the freed permit, and would stop this one for it.
      const at = subqueue.since.at + YIELD_MS;
      chosen = { entry: chosen.entry, eligible: { ...chosen.eligible, at } };
    }
    const { entry, eligible } = chosen;
    const mayPass = subqueue.isKeyed || subqueue.isScarce;
    let until = eligible.at;
    if (this.#isLeftRetry(entry)) until = now + YIELD_MS;
    else if (until <= now && !eligible.isFirst && mayPass && this.#isContested(now)) {
      if (subqueue.passed?.key !== head.key) subqueue.passed = { key: head.key, at: now };
      until = subqueue.passed.at + arbiter.contestedMs;
    }
    if (until <= now) return chosen;
    const level = levelOf(entry.position);
    if (this.#left.size === 0) this.#leftVersion = arbiter.version;
    if (level <= (this.#leftLevel ?? level)) this.#leftLevel = level;
    this.#left.set(subqueue, chosen);
    this.#leftUntil = Math.min(this.#leftUntil, until);
    arbiter.wakeAt(until);
    return undefined;
  }

  /** The semaphore whose last permits this subqueue and others wait for, if there is one. */
  contestedSemaphore(subqueue: CachedSubqueue, head: ReadyEntry): string | undefined {
    const limit = this.#contestedLimit(subqueue, head);
    return limit && limit.kind !== "starts" ? subqueue.lacked : undefined;
  }

  /** The semaphore of one of these limits whose free permits are all needed by left subqueues. */
  usedUpByLeft(limits: readonly LimitRecord[]): string | undefined {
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

  /** The one of several limits that the subqueue has lacked last, if it has few permits left. */
  #contestedLimit({ lacked }: CachedSubqueue, head: ReadyEntry): LimitRecord | undefined {
    const limits = lacked === undefined ? [] : limitsNeeded(head);
    if (limits.length < 2) return undefined;
    const limit = limits.find((each) => semaphoreOf(each) === lacked);
    return limit && this.#deps.permits.available([limit]) <= LAST_PERMITS ? limit : undefined;
  }

  /** Notes that another worker has taken a task of the subqueue at `revision`. */
  takenByOther(subqueue: CachedSubqueue, revision: Revision): void {
    this.#takenByOtherAt = this.#deps.runtime.clock.monotonic();
    if (subqueue.isScarce) subqueue.since = { at: this.#takenByOtherAt, revision };
  }

  /** Notes that a subqueue is no longer left, if it was. */
  forget(subqueue: CachedSubqueue): void {
    this.#left.delete(subqueue);
  }

  /** Returns the left subqueues if they need another look, and forgets them. */
  due(): readonly CachedSubqueue[] {
    const { arbiter, runtime } = this.#deps;
    if (this.#left.size === 0) return this.#clear();
    const isDue = runtime.clock.monotonic() >= this.#leftUntil;
    if (isDue || arbiter.version !== this.#leftVersion) return this.#clear();
    arbiter.wakeAt(this.#leftUntil);
    return [];
  }

  /** Forgets all left subqueues, and returns them. */
  #clear(): readonly CachedSubqueue[] {
    const subqueues = [...this.#left.keys()];
    this.#left.clear();
    this.#leftUntil = Number.POSITIVE_INFINITY;
    this.#leftLevel = undefined;
    return subqueues;
  }

  /** Picks a left subqueue to take from after all; see `TakingWindow.claimAbove`. */
  claimAbove(level: string | undefined): CachedSubqueue | undefined {
    const { arbiter, runtime } = this.#deps;
    if (this.#left.size === 0 || (level && level <= (this.#leftLevel ?? level))) return undefined;
    const now = runtime.clock.monotonic();
    const mayClaim = ({ entry, eligible }: ChosenTask, { feed, claimed }: CachedSubqueue) => {
      // It was left again although it is claimed, so another claim would change nothing.
      if (entry === claimed) return false;
      if (level === undefined) return eligible.at <= now;
      // An old task may wait behind a new one of a higher priority.
      const isOverdue = (each: ReadyEntry) =>
        levelOf(each.position) < level && arbiter.isOverdue(each, this.watchedFrom);
      if (levelOf(entry.position) >= level) return false;
      return eligible.at <= now || feed.window.entries.some(isOverdue);
    };
    const subqueues = [...this.#left].filter(
      ([subqueue, chosen]) => mayClaim(chosen, subqueue) && !this.#isLeftRetry(chosen.entry),
    );
    if (subqueues.length === 0) return undefined;
    // Other workers are choosing among the same subqueues.
    const [subqueue, { entry }] = this.#anyOf(subqueues);
    subqueue.claimed = entry;
    return subqueue;
  }

  /** The best task of the subqueue for this worker: one that it may take now, or else soonest. */
  #next(subqueue: CachedSubqueue, head: ReadyEntry, now: number): ChosenTask {
    const { arbiter, permits } = this.#deps;
    const { entries } = subqueue.feed.window;
    const limits = limitsNeeded(head);
    const { since, claimed } = subqueue;
    const semaphore = this.contestedSemaphore(subqueue, head);
    subqueue.isScarce = semaphore !== undefined || permits.available(limits) < entries.length;
    if (claimed && entries.includes(claimed)) {
      const mayPassHead = !subqueue.isScarce && this.#mayStartBeside(head, claimed);
      return { entry: mayPassHead ? claimed : head, eligible: AT_ONCE };
    }
    if (subqueue.isScarce && permits.hasSpare(limits)) return { entry: head, eligible: AT_ONCE };
    if (since && since.revision > permits.revision && now < since.at + YIELD_MS) {
      // The permit that another worker's take has used is not in the view yet.
      return { entry: head, eligible: { at: since.at + YIELD_MS, isFirst: false } };
    }
    if (!subqueue.isScarce) return this.#among(entries, since, now);
    // Tasks that have only the contested limit wait for it too, so all use the list of their
    // subqueue.
    const { queue } = head.position;
    const contested = this.#contestedLimit(subqueue, head);
    const key = contested ? subqueuePrefix(queue, subqueueOf([contested])) : subqueue.key;
    const candidates = arbiter.candidates.ofSubqueue(queue, key);
    return { entry: head, eligible: arbiter.eligibility(head, candidates, since) };
  }

  #among(
    entries: readonly ReadyEntry[],
    since: StartableSince | undefined,
    now: number,
  ): ChosenTask {
    const { arbiter } = this.#deps;
    const head = entries[0] as ReadyEntry;
    const shares = arbiter.candidates.ofLimited(head.position.queue);
    const open: ChosenTask[] = [];
    let soonest: ChosenTask | undefined;
    /** The last position that may pass the oldest open task. */
    let last: string | undefined;
    for (const entry of entries) {
      if (!this.#mayStartBeside(head, entry) || this.#isLeftRetry(entry)) continue;
      const eligible = arbiter.eligibility(entry, listFor(entry, shares), since);
      if (eligible.at > now) {
        if (!soonest || eligible.at < soonest.eligible.at) soonest = { entry, eligible };
        continue;
      }
      if (last !== undefined && last < readyOrder(entry.key)) break;
      if (eligible.isFirst) return { entry, eligible };
      last ??= amongOwn(readyOrder(entry.key));
      open.push({ entry, eligible });
    }
    if (open.length > 1 && this.#isContested(now)) return this.#anyOf(open);
    return open[0] ?? soonest ?? { entry: head, eligible: AT_ONCE };
  }

  /** The tasks of a subqueue may differ in their priorities and costs. */
  #mayStartBeside(head: ReadyEntry, entry: ReadyEntry): boolean {
    if (entry === head) return true;
    const { position, record } = entry;
    if (position.priority !== head.position.priority || position.idle !== head.position.idle) {
      return false;
    }
    const hasCost = record.limits?.some(({ cost }) => cost !== undefined);
    return !hasCost || !this.#deps.permits.obstacle(limitsNeeded(entry), entry);
  }

  #isLeftRetry(entry: ReadyEntry): boolean {
    return this.#deps.retries.waitMs(entry, "head") > 0;
  }

  #isContested(now: number): boolean {
    return now - this.#takenByOtherAt < this.#deps.arbiter.contestedMs;
  }

  #anyOf<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#deps.runtime.random.next() * items.length)] as Item;
  }
}
