/**
 * A shard (a partition of a queue) that another worker owns, and that this worker helps with
 * because the owner is full or slow. This class wraps the shard's window, the in-memory copy of its
 * first tasks, and normally offers as its `head` only a task for which the workers before this one
 * have had their time (`arbiter.ts`).
 *
 * The owner takes from the front of the shard. So while other workers are taking too, this one
 * avoids a race by choosing at random among the later tasks that are not much younger.
 *
 * An `order` is text that sorts tasks by priority (the `level`) and then age, smallest first.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import { priorityTextIn, priorityTextOf, readyOrder } from "../../../task/keys/ready-keys.ts";
import type { ShardFollower } from "../shard-follower.ts";
import type { TakingSource, TakingWindow } from "../taking-source.ts";
import type { Arbiter, Eligibility } from "./arbiter.ts";
import { listFor } from "./candidates.ts";
import { youngerByHeadStart } from "./own-first.ts";
import type { ShardToRead } from "./shard-search.ts";

/** The most tasks to which the window grows, to have enough to choose from. */
const CAPACITY_MAX = 512;
/** The window grows to this many tasks for each that others took, so choices rarely collide. */
const CHOICES_PER_TAKE = 8;

interface HelpedDeps {
  readonly runtime: Runtime;
  readonly arbiter: Arbiter;
}

interface Choice {
  readonly entry: ReadyEntry;
  readonly order: string;
}

/** A shard that this worker follows for a while, although it does not own the tasks. */
export class HelpedShard implements TakingSource, TakingWindow {
  readonly shard: ShardToRead;
  readonly follower: ShardFollower;
  readonly queue: string;
  /** The worker takes through this object, and never directly from `follower.window`. */
  readonly window: TakingWindow = this;
  readonly isHeadOfOthers = true;
  /**
   * Always 0. The worker uses this revision to check that it has seen its own latest enqueue, and a
   * helped shard is no proof of that.
   */
  readonly revision = 0;
  /** When this worker last had a reason to follow the shard. */
  neededAt: number;
  /** When tasks last came or went. */
  changedAt = 0;
  readonly #deps: HelpedDeps;
  readonly #watchedFrom: Revision;
  /** The cached choice; `undefined` if it must be made again. */
  #next: Choice | "none" | undefined;
  /** The first task for which this worker is eligible, and since when it has been the first. */
  #first: { readonly entry: ReadyEntry | undefined; readonly since: number } | undefined;

  constructor(
    deps: HelpedDeps,
    shard: ShardToRead,
    follower: ShardFollower,
    watchedFrom: Revision,
  ) {
    this.#deps = deps;
    this.shard = shard;
    this.queue = shard.queue;
    this.follower = follower;
    this.#watchedFrom = watchedFrom;
    this.neededAt = deps.runtime.clock.monotonic();
  }

  /** The number of tasks in memory, or 0 if this worker is eligible for none of them. */
  get size(): number {
    return this.head ? this.follower.window.size : 0;
  }

  /** Like {@link size}, without idle tasks. */
  get ordinaryCount(): number {
    return this.head ? this.follower.window.ordinaryCount : 0;
  }

  get head(): ReadyEntry | undefined {
    return this.#nextTask()?.entry;
  }

  get headOrder(): string | undefined {
    return this.#nextTask()?.order;
  }

  /** The unread tasks of this shard delay only tasks of lower priorities. */
  get knownBefore(): string | undefined {
    const firstUnread = this.follower.window.knownBefore;
    // "3~" sorts after every task of level "3". If nothing was read, the level is the first, "0".
    return firstUnread === undefined ? undefined : `${priorityTextIn(firstUnread) || "0"}~`;
  }

  refillSoon(): void {
    this.reconsider();
    this.follower.refillSoon();
  }

  /** Discards the cached choice, because tasks, busy flags or the time have changed. */
  reconsider(): void {
    this.#next = undefined;
  }

  takeHead(): ReadyEntry | undefined {
    const { window } = this.follower;
    const index = window.entries.indexOf(this.head as ReadyEntry);
    this.reconsider();
    this.neededAt = this.#deps.runtime.clock.monotonic();
    return index < 0 ? undefined : window.takeAt(index);
  }

  putBack(entry: ReadyEntry): void {
    this.follower.window.putBack(entry);
    this.reconsider();
  }

  /** Drops a task that is obsolete, as an expired one is. */
  drop(entry: ReadyEntry): void {
    this.follower.window.drop(entry);
    this.follower.skipped += 1;
  }

  /**
   * Called before the worker takes a task of `level` from elsewhere. If a more urgent task has
   * waited here for too long, makes that one the head, even if this worker is not eligible for it
   * yet. Returns whether it did.
   */
  claimAbove(level: string | undefined): boolean {
    const { head, entries } = this.follower.window;
    if (level === undefined || !head || priorityTextOf(head.position) >= level) return false;
    const entry = entries.find((each) => this.#deps.arbiter.isOverdue(each, this.#watchedFrom));
    if (!entry || priorityTextOf(entry.position) >= level) return false;
    this.#next = { entry, order: readyOrder(entry.key) };
    return true;
  }

  #nextTask(): Choice | undefined {
    if (this.follower.window.size === 0) return undefined;
    this.#next ??= this.#choose() ?? "none";
    return this.#next === "none" ? undefined : this.#next;
  }

  /** Finds the first task for which this worker is eligible. Sets a wake-up for earlier ones. */
  #choose(): Choice | undefined {
    const now = this.#deps.runtime.clock.monotonic();
    for (const entry of this.follower.window.entries) {
      const { at, isFirst } = this.#eligibility(entry);
      if (at <= now) {
        // This makes the worker prefer its own tasks.
        const order = youngerByHeadStart(readyOrder(entry.key));
        return { entry: isFirst ? entry : this.#avoidRace(entry, now), order };
      }
      this.#deps.arbiter.wakeAt(at);
    }
    return undefined;
  }

  /** Returns `first`, or if other workers have just been taking, a random task shortly after it. */
  #avoidRace(first: ReadyEntry, now: number): ReadyEntry {
    const { arbiter, runtime } = this.#deps;
    const { window, takenByOthers } = this.follower;
    if (this.#first?.entry !== first) this.#first = { entry: first, since: now };
    if (now - takenByOthers.at >= arbiter.contestedMs) return first;
    window.grow(Math.min(CAPACITY_MAX, CHOICES_PER_TAKE * takenByOthers.count));
    const youngestChoice = youngerByHeadStart(readyOrder(first.key));
    const end = window.entries.findLastIndex(({ key }) => readyOrder(key) <= youngestChoice) + 1;
    // Normally the front half is left to the owner. But if the first task has stayed for long, the
    // owner is not taking, so the front is free too.
    const start = now - this.#first.since < arbiter.staggerMs ? Math.floor(end / 2) : 0;
    const entry = window.entries[start + Math.floor(runtime.random.next() * (end - start))];
    return entry && this.#eligibility(entry).at <= now ? entry : first;
  }

  #eligibility(entry: ReadyEntry): Eligibility {
    const { arbiter } = this.#deps;
    const shares = arbiter.candidates.ofShard(this.queue, this.shard.shard);
    return arbiter.eligibility(entry, listFor(entry, shares));
  }
}
