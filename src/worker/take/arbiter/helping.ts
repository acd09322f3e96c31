/**
 * Work stealing: decides which shards of other workers this one follows besides its own. A *search*
 * reads the heads of those shards. After it, the worker begins to follow a shard if
 *
 * - the owner is full, and this worker is the next candidate, its *stand-in* (`arbiter.ts`), or
 * - a task has waited there that goes before this worker's own (`own-first.ts`).
 *
 * It stops when neither has been so for a few seconds, unless tasks wait there that it cannot run:
 * it would only have to read them again.
 *
 * A worker that takes tasks or has a free slot searches every {@link SEARCH_MS}. A full worker does
 * not, so it searches before its next take. What a search finds and does not follow is remembered
 * as a *hint*, which causes another search once it goes before the worker's own tasks. A search is
 * skipped if the queues are known not to have changed since the last one.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { publish } from "../../../base/events/events.ts";
import { isTooLate, type ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision, Store } from "../../../store/store.ts";
import { isIdleOrder, readyLevel, readyOrder } from "../../../task/keys/ready-keys.ts";
import type { Followers } from "../following.ts";
import { freeSlotsIn, type Here } from "../may-start.ts";
import { readReady } from "../read-ready.ts";
import type { TaskBatches } from "../task-batches.ts";
import { type Arbiter, STAGGER_MS } from "./arbiter.ts";
import { aheadOfOwn, amongOwn } from "./own-first.ts";
import { type SearchedShard, ShardSearch, type ShardToRead } from "./shard-search.ts";
import { isInShare } from "./shares.ts";

/** Keeps a task of a frozen owner from waiting 2 s, including `STAGGER_MS` and the take. */
const SEARCH_MS = 1_600;
/** Spreads the searches of workers that have started together. */
const JITTER_MS = 40;
/** A search runs beside the takes for this long. Takes also wait for a search at most this long. */
const GRACE_MS = 100;
const FAILED_PAUSE_MS = 1_000;
/** A shard is followed for this long after it was needed: a worker that was full soon is again. */
const LINGER_MS = 3_000;
/** The same for a shard that does not change, and so is cheap to follow. */
const LONG_LINGER_MS = 30_000;
/** The position of the first task in a queue without any. */
const NO_TASK = "~";

/** Dependencies of {@link Helping}. */
export interface HelpingDeps extends Here {
  readonly store: Store;
  readonly arbiter: Arbiter;
  readonly batches: Pick<TaskBatches, "remaining">;
  readonly following: Pick<
    Followers,
    "followers" | "others" | "areOthersQuiet" | "searchedAt" | "helped" | "help" | "stopHelping"
  >;
  /** Whether this worker can run tasks of that kind. */
  knows(entry: ReadyEntry): boolean;
  /** Whether idle tasks run that can be given back, in one queue or in any. */
  canPreempt(queue?: string): boolean;
}

/** A position from which tasks may wait in a shard that is not followed. */
interface Hint {
  readonly queue: string;
  readonly order: string;
  /** Until this monotonic time, they are left to their owner. */
  readonly at: number;
  /** The search has read only up to this position, and seen no task there. */
  readonly isHorizon?: true;
}

const LONG_AGO = Number.NEGATIVE_INFINITY;

/** The searches of one worker. */
export class Helping {
  /** Whether the last task that was asked about waits for the search under way. */
  delaysTake = false;
  readonly #deps: HelpingDeps;
  readonly #wake: () => void;
  readonly #search: ShardSearch;
  #hints: Hint[] = [];
  /** The shards of other workers as of the last search, and when the next one is due. */
  #searched: { readonly others: readonly ShardToRead[]; readonly dueAt: number } | undefined;
  /** The revision that the last search has read. */
  #revision: Revision = 0;
  /** When the search began that is under way, or that has just failed. */
  #searchingSince: number | undefined;
  #standIns: { readonly version: string; readonly shards: Set<ShardToRead> } | undefined;

  constructor(deps: HelpingDeps, wake: () => void) {
    this.#deps = deps;
    this.#wake = wake;
    this.#search = new ShardSearch(deps.store, deps.runtime.clock);
  }

  /** Whether no search is due, and none has left a task that is not idle. */
  get nothingWaits(): boolean {
    if (this.#deps.following.others.length === 0) return true;
    const now = this.#now;
    const waits = (hint: Hint) => hint.at <= now && !isIdleOrder(hint.order) && this.#isOpen(hint);
    return now < this.#dueAt && !this.#hints.some(waits);
  }

  /** Whether a task must wait for a search, which may find one that goes before it. */
  mayFindBefore(queue: string, order: string): boolean {
    const { following, arbiter } = this.#deps;
    this.delaysTake = false;
    if (following.others.length === 0) return false;
    const late = this.#now - GRACE_MS;
    if ((this.#searchingSince ?? Number.POSITIVE_INFINITY) <= late) return false;
    const isBefore = (hint: Hint) =>
      hint.at <= late &&
      hint.queue === queue &&
      this.#mustGoBefore(hint, order) &&
      this.#isOpen(hint);
    if (this.#dueAt > late && !this.#hints.some(isBefore)) return false;
    this.#begin();
    arbiter.wakeAt((this.#searchingSince ?? late) + GRACE_MS);
    this.delaysTake = true;
    return true;
  }

  /** Call this after taking. `hadCapacity`: the worker has taken tasks, or could have. */
  update(hadCapacity: boolean): void {
    const { following, arbiter } = this.#deps;
    if (following.others.length === 0) return;
    const needed = this.#neededAsStandIn();
    this.#stopUnneeded(needed);
    if (!hadCapacity || this.#searchingSince !== undefined) return;
    if (this.#dueAt <= this.#now && following.areOthersQuiet) this.#scheduleAfter(this.#now);
    let dueAt = needed.every(({ start }) => following.helped.has(start)) ? this.#dueAt : LONG_AGO;
    const own = this.#hints.length > 0 ? this.#ownFirst() : undefined;
    for (const hint of this.#hints) {
      const isAbove = readyLevel(hint.order) < readyLevel(own?.get(hint.queue) ?? NO_TASK);
      if (isAbove && this.#isOpen(hint)) dueAt = Math.min(dueAt, hint.at);
    }
    if (dueAt <= this.#now) this.#begin();
    else arbiter.wakeAt(dueAt);
  }

  get #now(): number {
    return this.#deps.runtime.clock.monotonic();
  }

  get #dueAt(): number {
    return this.#searched?.others === this.#deps.following.others ? this.#searched.dueAt : LONG_AGO;
  }

  /** Whether this worker may start tasks at that position when it has a slot. */
  #isOpen({ queue, order }: Omit<Hint, "at">): boolean {
    return freeSlotsIn(queue, this.#deps) > 0 && (!isIdleOrder(order) || this.#deps.hasHeadroom());
  }

  /**
   * Whether a hint is worth a search before a task at `order` is taken. In a long backlog, the
   * worker passes the horizons of its last search at once, so their age can wait for the next one.
   */
  #mustGoBefore(hint: Hint, order: string): boolean {
    if (hint.order >= order) return false;
    if (readyLevel(hint.order) < readyLevel(order)) return true;
    if (hint.isHorizon && this.#isLong(hint.queue)) return false;
    return amongOwn(hint.order) < aheadOfOwn(order);
  }

  /** Whether this worker may have more tasks in a queue than it has read. */
  #isLong(queue: string): boolean {
    const { followers } = this.#deps.following;
    return followers.some((source) => source.queue === queue && source.window.knownBefore);
  }

  /** The position of the first task that this worker has, or may have, in each queue. */
  #ownFirst(): Map<string, string> {
    const first = new Map<string, string>();
    for (const { queue, window } of this.#deps.following.followers) {
      const order = window.headOrder ?? window.knownBefore ?? NO_TASK;
      if (order < (first.get(queue) ?? NO_TASK)) first.set(queue, order);
    }
    return first;
  }

  /** The shards for whose owners this worker stands in, if it has capacity and no task for it. */
  #neededAsStandIn(): ShardToRead[] {
    const { slots, batches, arbiter, following, hasHeadroom, canPreempt } = this.#deps;
    if (slots.free === 0 && batches.remaining === 0 && !canPreempt()) return [];
    const version = `${arbiter.version} ${hasHeadroom()}`;
    if (this.#standIns?.version !== version || this.#dueAt === LONG_AGO) {
      const standsIn = ({ queue, shard }: ShardToRead) =>
        arbiter.standsIn(queue, shard, hasHeadroom());
      this.#standIns = { version, shards: new Set(following.others.filter(standsIn)) };
    }
    if (this.#standIns.shards.size === 0) return [];
    const own = this.#ownFirst();
    return [...this.#standIns.shards].filter(({ queue }) => {
      const first = own.get(queue);
      return (first === undefined || isIdleOrder(first)) && freeSlotsIn(queue, this.#deps) > 0;
    });
  }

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
      // A search that is under way omits this shard, and would forget its hint.
      if (this.#searchingSince !== undefined) return;
      const order = follower.window.headOrder ?? follower.window.knownBefore;
      if (order !== undefined) this.#hints.push({ queue: shard.queue, order, at: LONG_AGO });
      following.stopHelping(shard);
    }
  }

  #begin(): void {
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

  async #searchAll(startedAt: number): Promise<void> {
    const { following, arbiter } = this.#deps;
    const { others } = following;
    const found = await this.#read(others.filter(({ start }) => !following.helped.has(start)));
    if (others !== following.others) return;
    if (others !== this.#searched?.others) this.#standIns = undefined;
    const own = this.#ownFirst();
    const needed = new Set(this.#neededAsStandIn());
    this.#hints = [];
    for (const head of found) {
      arbiter.sightings.note(head.revision);
      const hints = this.#hintsIn(head);
      const first = own.get(head.shard.queue);
      const goesFirst = ({ at, order }: Hint) =>
        at <= this.#now && (first === undefined || order < aheadOfOwn(first));
      const isWanted = hints.some((hint) => goesFirst(hint) && this.#isOpen(hint));
      if (isWanted || needed.has(head.shard)) following.help(head);
      else this.#hints.push(...hints);
    }
    // Without a read, nothing tells the next search which tasks are new.
    this.#revision = found.length === 0 ? Number.POSITIVE_INFINITY : 0;
    for (const { revision } of found) this.#revision = Math.max(this.#revision, revision);
    if (found.length > 0) arbiter.storeTimes.read(this.#search.readMs);
    const oldest = found.reduce((least, { revision }) => Math.min(least, revision), this.#revision);
    if (found.length > 0) following.searchedAt(oldest);
    // A store that answers slowly gets a rest between two searches.
    this.#scheduleAfter(Math.max(startedAt, this.#now - GRACE_MS));
  }

  #scheduleAfter(searchedAt: number): void {
    const { following, runtime } = this.#deps;
    const periodMs = SEARCH_MS + JITTER_MS * (2 * runtime.random.next() - 1);
    this.#searched = { others: following.others, dueAt: searchedAt + periodMs };
  }

  /** In a queue with a backlog, only what goes before this worker's own tasks is read. */
  async #read(shards: readonly ShardToRead[]): Promise<SearchedShard[]> {
    const bounds = new Map<string, string>();
    for (const [queue, first] of this.#ownFirst()) {
      if (this.#isLong(queue) && first !== "") bounds.set(queue, aheadOfOwn(first));
    }
    const bounded = shards.filter(({ queue }) => bounds.has(queue));
    const found = await Promise.all([
      this.#search.heads(shards.filter(({ queue }) => !bounds.has(queue))),
      mapConcurrent(bounded, (shard) => this.#search.before(shard, bounds.get(shard.queue) ?? "")),
    ]);
    return found.flat();
  }

  /** The first task that is new since the last search, and the first one that may have waited. */
  #hintsIn({ shard, entries, horizon }: SearchedShard): Hint[] {
    const { runtime, knows } = this.#deps;
    const { queue, except } = shard;
    const hints: Hint[] = [];
    for (const entry of entries) {
      const task = readReady(entry);
      if (!task || !knows(task) || isTooLate(task, runtime.clock.now())) continue;
      if (except && isInShare(except, task.record.id)) continue;
      const order = readyOrder(task.key);
      if (task.modRevision <= this.#revision) return [...hints, { queue, order, at: LONG_AGO }];
      // It may have been there ever since the last search.
      if (hints.length === 0) hints.push({ queue, order, at: this.#dueAt + STAGGER_MS });
    }
    if (horizon < shard.end)
      hints.push({ queue, order: readyOrder(horizon), at: LONG_AGO, isHorizon: true });
    return hints;
  }
}
