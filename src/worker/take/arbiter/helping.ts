/**
 * Work stealing: decides which shards of other workers this one helps with.
 *
 * Each queue is split into shards, and a worker normally follows (reads and watches) only those
 * that it owns. So that no task is stuck with a full or frozen owner, it regularly *searches*: it
 * reads the first tasks of the other shards. It then begins to follow a shard if
 *
 * - the owner is full, and this worker is next in line, as its stand-in (`arbiter.ts`), or
 * - a task has waited there that goes before this worker's own tasks (`own-first.ts`).
 *
 * It stops when neither has been true for a few seconds, unless the shard has tasks that this
 * worker cannot run, which every search would have to read again.
 *
 * For a shard that it does not follow, the worker keeps a *hint*: the order of the first task. Say
 * a search finds a task while the worker has more urgent ones of its own. When those are gone, the
 * hint goes first, and triggers another search.
 *
 * A full worker does not search, so it does that before its next take. A search is skipped if the
 * queues are known not to have changed since the last one.
 *
 * An `order` is text that sorts tasks by priority (the `level`) and then age, smallest first.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { publish } from "../../../base/events/events.ts";
import { isTooLate, type ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision, Store } from "../../../store/store.ts";
import {
  isIdleOrder,
  priorityTextIn,
  type ReadyPosition,
  readyOrder,
} from "../../../task/keys/ready-keys.ts";
import type { Followers } from "../following.ts";
import { freeSlotsIn, mayPass, type StartDeps } from "../may-start.ts";
import { readReady } from "../read-ready.ts";
import type { TaskBatches } from "../task-batches.ts";
import { type Arbiter, STAGGER_MS } from "./arbiter.ts";
import { olderByHeadStart, youngerByHeadStart } from "./own-first.ts";
import { type SearchedShard, ShardSearch, type ShardToRead } from "./shard-search.ts";
import { isInShare } from "./shares.ts";

/** With this period, a task of a frozen owner waits less than 2 s, including the take. */
const SEARCH_MS = 1_600;
/** Spreads the searches of workers that have started together. */
const JITTER_MS = 40;
/**
 * For this long after a search is due, takes go on beside it. After that they wait for the search,
 * but at most for this long from its start.
 */
const GRACE_MS = 100;
const FAILED_PAUSE_MS = 1_000;
/**
 * A shard is followed for this long after it was last needed, because an owner that was full is
 * likely to be full again soon.
 */
const LINGER_MS = 3_000;
/** The longer time for a shard that does not change, and so is cheap to follow. */
const LONG_LINGER_MS = 30_000;
/** The position that stands for "no task". It sorts after all others. */
const NO_TASK = "~";

/** What {@link Helping} needs of its worker. */
export interface HelpingDeps extends StartDeps {
  readonly store: Store;
  readonly arbiter: Arbiter;
  readonly batches: Pick<TaskBatches, "remaining" | "canJoin">;
  readonly following: Pick<
    Followers,
    "followers" | "others" | "areOthersQuiet" | "searchedAt" | "helped" | "help" | "stopHelping"
  >;
  /** Whether this worker can run the task at all. */
  knows(entry: ReadyEntry): boolean;
  /** Whether idle tasks run here that could be stopped for other tasks, in one queue or in any. */
  canPreempt(queue?: string): boolean;
}

/** A position from which tasks may wait in a shard that is not followed. */
interface Hint {
  readonly queue: string;
  readonly order: string;
  /** The task at that position, if one is known. */
  readonly task?: ReadyEntry | undefined;
  /** Until this monotonic time, the tasks are left to their owner. */
  readonly validFrom: number;
  /** Set if this is no task's position, but the point at which the search stopped reading. */
  readonly isHorizon?: true;
}

/** A time that has always passed. */
const LONG_AGO = Number.NEGATIVE_INFINITY;

/** The searches of one worker. */
export class Helping {
  /** Whether the last call of {@link delayForSearch} made a task wait for the current search. */
  delaysTake = false;
  readonly #deps: HelpingDeps;
  readonly #wake: () => void;
  readonly #search: ShardSearch;
  #hints: Hint[] = [];
  /** The shards of other workers as of the last search, and when the next one is due. */
  #schedule: { readonly others: readonly ShardToRead[]; readonly dueAt: number } | undefined;
  /** Tasks up to this revision were there at the last search, so they count as having waited. */
  #waitedUpTo: Revision = 0;
  /** When the search began that is under way, or that has just failed. */
  #searchingSince: number | undefined;
  /** The shards for which this worker is the stand-in, cached while `version` stays the same. */
  #standIns: { readonly version: string; readonly shards: Set<ShardToRead> } | undefined;

  constructor(deps: HelpingDeps, wake: () => void) {
    this.#deps = deps;
    this.#wake = wake;
    this.#search = new ShardSearch(deps.store, deps.runtime.clock);
  }

  /**
   * Whether no ordinary task is known to wait in other shards, and that knowledge is fresh. Tasks
   * that `step` may pass do not count.
   */
  nothingWaits(step?: ReadyPosition): boolean {
    if (this.#deps.following.others.length === 0) return true;
    const now = this.#now;
    const waits = (hint: Hint) =>
      hint.validFrom <= now &&
      !isIdleOrder(hint.order) &&
      !mayPass(step, hint.queue, hint.order) &&
      this.#mayStartAt(hint);
    return now < this.#dueAt && !this.#hints.some(waits);
  }

  /**
   * Called before the worker takes the task at `order`. Returns whether the take must wait for a
   * search, which may find a more urgent task. That is so if a search is overdue, or if a hint goes
   * before the task. Starts the search in that case.
   */
  delayForSearch(queue: string, order: string): boolean {
    const { following, arbiter } = this.#deps;
    this.delaysTake = false;
    if (following.others.length === 0) return false;
    const graceAgo = this.#now - GRACE_MS;
    // A search that has run for longer than the grace period no longer delays takes.
    if (this.#searchingSince !== undefined && this.#searchingSince <= graceAgo) return false;
    const isBefore = (hint: Hint) =>
      hint.validFrom <= graceAgo &&
      hint.queue === queue &&
      this.#mustGoBefore(hint, order) &&
      this.#mayStartAt(hint);
    if (this.#dueAt > graceAgo && !this.#hints.some(isBefore)) return false;
    this.#beginSearch();
    arbiter.wakeAt((this.#searchingSince ?? graceAgo) + GRACE_MS);
    this.delaysTake = true;
    return true;
  }

  /**
   * Called after each round of taking. Stops following shards that are no longer needed, and starts
   * or schedules the next search. `hadCapacity`: the worker has taken tasks, or could have.
   */
  update(hadCapacity: boolean): void {
    const { following, arbiter } = this.#deps;
    if (following.others.length === 0) return;
    const needed = this.#neededAsStandIn();
    this.#stopUnneeded(needed);
    if (!hadCapacity || this.#searchingSince !== undefined) return;
    if (this.#dueAt <= this.#now && following.areOthersQuiet) this.#scheduleAfter(this.#now);
    // Search at once if a shard needs this worker as its stand-in and is not followed yet.
    let dueAt = needed.every(({ start }) => following.helped.has(start)) ? this.#dueAt : LONG_AGO;
    const ownOrders = this.#hints.length > 0 ? this.#firstOwnOrders() : undefined;
    // Search earlier if a hint has a higher priority than all of the worker's own tasks.
    for (const hint of this.#hints) {
      const isAbove =
        priorityTextIn(hint.order) < priorityTextIn(ownOrders?.get(hint.queue) ?? NO_TASK);
      if (isAbove && this.#mayStartAt(hint)) dueAt = Math.min(dueAt, hint.validFrom);
    }
    if (dueAt <= this.#now) this.#beginSearch();
    else arbiter.wakeAt(dueAt);
  }

  get #now(): number {
    return this.#deps.runtime.clock.monotonic();
  }

  /** When the next regular search is due. If the set of shards has changed, it is due now. */
  get #dueAt(): number {
    return this.#schedule?.others === this.#deps.following.others ? this.#schedule.dueAt : LONG_AGO;
  }

  /** Whether this worker may start the task at that position, in a slot or in an open batch. */
  #mayStartAt({ queue, order, task }: Hint): boolean {
    const { batches, hasHeadroom } = this.#deps;
    const free = freeSlotsIn(queue, this.#deps);
    const hasRoom = free > 0 || (free === 0 && task !== undefined && batches.canJoin(task));
    return hasRoom && (!isIdleOrder(order) || hasHeadroom());
  }

  /**
   * Whether a hint is worth a search before a task at `order` is taken. A higher priority always
   * is. Within a priority, the hint must be clearly older. In a long backlog, the worker soon
   * passes the points at which its last search stopped reading, so those hints wait for the next
   * regular search.
   */
  #mustGoBefore(hint: Hint, order: string): boolean {
    if (hint.order >= order) return false;
    if (priorityTextIn(hint.order) < priorityTextIn(order)) return true;
    if (hint.isHorizon && this.#hasUnreadTasks(hint.queue)) return false;
    return youngerByHeadStart(hint.order) < olderByHeadStart(order);
  }

  /** Whether this worker may have more tasks in a queue than it has read. */
  #hasUnreadTasks(queue: string): boolean {
    const { followers } = this.#deps.following;
    return followers.some((source) => source.queue === queue && source.window.knownBefore);
  }

  /** The position of the first task that this worker has, or may have, in each queue. */
  #firstOwnOrders(): Map<string, string> {
    const first = new Map<string, string>();
    for (const { queue, window } of this.#deps.following.followers) {
      const order = window.headOrder ?? window.knownBefore ?? NO_TASK;
      if (order < (first.get(queue) ?? NO_TASK)) first.set(queue, order);
    }
    return first;
  }

  /**
   * The shards in which this worker is needed as a stand-in: it is next in line after a full owner,
   * has capacity, and has no ordinary task of its own in that queue.
   */
  #neededAsStandIn(): ShardToRead[] {
    const { slots, batches, arbiter, following, hasHeadroom, canPreempt } = this.#deps;
    if (slots.free === 0 && batches.remaining === 0 && !canPreempt()) return [];
    const version = `${arbiter.version} ${hasHeadroom()}`;
    if (this.#standIns?.version !== version || this.#dueAt === LONG_AGO) {
      const isStandIn = ({ queue, shard }: ShardToRead) =>
        arbiter.isStandInFor(queue, shard, hasHeadroom());
      this.#standIns = { version, shards: new Set(following.others.filter(isStandIn)) };
    }
    if (this.#standIns.shards.size === 0) return [];
    const ownOrders = this.#firstOwnOrders();
    return [...this.#standIns.shards].filter(({ queue }) => {
      const first = ownOrders.get(queue);
      return (first === undefined || isIdleOrder(first)) && freeSlotsIn(queue, this.#deps) > 0;
    });
  }

  /** Stops following shards that have not been needed for a while, and leaves a hint for each. */
  #stopUnneeded(needed: readonly ShardToRead[]): void {
    const { following, arbiter } = this.#deps;
    const now = this.#now;
    for (const { start } of needed) {
      const helped = following.helped.get(start);
      if (helped) helped.neededAt = now;
    }
    for (const { shard, follower, neededAt, changedAt } of following.helped.values()) {
      if (follower.skipped > 0) continue;
      const isCheap = changedAt < neededAt + LINGER_MS;
      const until = neededAt + (isCheap ? LONG_LINGER_MS : LINGER_MS);
      if (now < until) {
        arbiter.wakeAt(until);
        continue;
      }
      // The search under way omits this shard, and would erase its hint when it ends.
      if (this.#searchingSince !== undefined) return;
      const { head: task, headOrder, knownBefore } = follower.window;
      const order = headOrder ?? knownBefore;
      if (order !== undefined) {
        this.#hints.push({ queue: shard.queue, order, task, validFrom: LONG_AGO });
      }
      following.stopHelping(shard);
    }
  }

  #beginSearch(): void {
    if (this.#searchingSince !== undefined) return;
    const end = () => {
      this.#searchingSince = undefined;
      this.delaysTake = false;
      this.#wake();
    };
    this.#searchingSince = this.#now;
    this.#searchAll(this.#searchingSince).then(end, (error: unknown) => {
      if (this.#deps.following.others.length === 0) return end();
      publish("etask:loop:failed", { loop: "taker", error });
      this.#deps.runtime.clock.after(FAILED_PAUSE_MS, end);
    });
  }

  /** One search: reads the shards that are not followed, and follows each or keeps its hints. */
  async #searchAll(startedAt: number): Promise<void> {
    const { following, arbiter } = this.#deps;
    const { others } = following;
    const found = await this.#read(others.filter(({ start }) => !following.helped.has(start)));
    // The shards were reassigned during the read, so the result is outdated.
    if (others !== following.others) return;
    if (others !== this.#schedule?.others) this.#standIns = undefined;
    this.#helpOrKeepHints(found);
    if (found.length === 0) {
      // The next search cannot tell which tasks are new, so it treats all as having waited.
      this.#waitedUpTo = Number.POSITIVE_INFINITY;
    } else {
      const revisions = found.map(({ revision }) => revision);
      this.#waitedUpTo = revisions.reduce((one, other) => Math.max(one, other));
      arbiter.storeTimes.noteRead(this.#search.readMs);
      following.searchedAt(revisions.reduce((one, other) => Math.min(one, other)));
    }
    // A store that answers slowly gets a pause between two searches.
    this.#scheduleAfter(Math.max(startedAt, this.#now - GRACE_MS));
  }

  /** Begins to follow the shards that need this worker. The hints of the rest replace the old. */
  #helpOrKeepHints(found: readonly SearchedShard[]): void {
    const { following, arbiter } = this.#deps;
    const ownOrders = this.#firstOwnOrders();
    const needed = new Set(this.#neededAsStandIn());
    this.#hints = [];
    for (const head of found) {
      arbiter.sightings.note(head.revision);
      const hints = this.#hintsIn(head);
      const firstOwn = ownOrders.get(head.shard.queue);
      const goesFirst = ({ validFrom, order }: Hint) =>
        validFrom <= this.#now && (firstOwn === undefined || order < olderByHeadStart(firstOwn));
      const isWanted = hints.some((hint) => goesFirst(hint) && this.#mayStartAt(hint));
      if (isWanted || needed.has(head.shard)) following.help(head);
      else this.#hints.push(...hints);
    }
  }

  #scheduleAfter(searchedAt: number): void {
    const { following, runtime } = this.#deps;
    const periodMs = SEARCH_MS + JITTER_MS * (2 * runtime.random.next() - 1);
    this.#schedule = { others: following.others, dueAt: searchedAt + periodMs };
  }

  /**
   * Reads the first tasks of these shards. In a queue in which this worker has a backlog of its
   * own, it reads only the tasks that would go before that backlog.
   */
  async #read(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    const bounds = new Map<string, string>();
    for (const [queue, first] of this.#firstOwnOrders()) {
      // "" is the order of a shard of which nothing has been read yet.
      if (this.#hasUnreadTasks(queue) && first !== "") bounds.set(queue, olderByHeadStart(first));
    }
    const bounded = shards.filter(({ queue }) => bounds.has(queue));
    const found = await Promise.all([
      this.#search.heads(shards.filter(({ queue }) => !bounds.has(queue))),
      mapConcurrent(bounded, (shard) => this.#search.upTo(shard, bounds.get(shard.queue) ?? "")),
    ]);
    return found.flat();
  }

  /**
   * The hints for one shard: its first task, if that is new since the last search, and the first
   * task that was there already. If there is no such old task and the read did not reach the
   * shard's end, the last hint is the point where it stopped.
   */
  #hintsIn({ shard, entries, horizon }: SearchedShard): Hint[] {
    const { runtime, knows } = this.#deps;
    const { queue, ownShare } = shard;
    const hints: Hint[] = [];
    for (const entry of entries) {
      const task = readReady(entry);
      if (!task || !knows(task) || isTooLate(task, runtime.clock.now())) continue;
      if (ownShare && isInShare(ownShare, task.record.id)) continue;
      const order = readyOrder(task.key);
      if (task.modRevision <= this.#waitedUpTo)
        return [...hints, { queue, order, task, validFrom: LONG_AGO }];
      // A new task may have arrived just after the last search. So it is left to its owner only
      // until shortly after this search was due.
      if (hints.length === 0)
        hints.push({ queue, order, task, validFrom: this.#dueAt + STAGGER_MS });
    }
    if (horizon < shard.end)
      hints.push({ queue, order: readyOrder(horizon), validFrom: LONG_AGO, isHorizon: true });
    return hints;
  }
}
