/**
 * The tasks of other workers in one shard, as a window that shows those that this one may take.
 *
 * The owner takes from the head of the shard. So while other workers take from it too, this one
 * chooses at random among the later tasks of the same priority that are not much younger.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import { levelOf, readyLevel, readyOrder } from "../../../task/keys/ready-keys.ts";
import type { ShardFollower } from "../shard-follower.ts";
import type { TakingSource, TakingWindow } from "../taking-source.ts";
import type { Arbiter, Eligibility } from "./arbiter.ts";
import { listFor } from "./candidates.ts";
import { amongOwn } from "./own-first.ts";
import type { ShardToRead } from "./shard-search.ts";

const KNOWN_MAX = 512;

interface HelpedDeps {
  readonly runtime: Runtime;
  readonly arbiter: Arbiter;
}

interface Next {
  readonly entry: ReadyEntry;
  readonly order: string;
}

/** A shard that this worker follows for a while, although it does not own the tasks. */
export class HelpedShard implements TakingSource, TakingWindow {
  readonly shard: ShardToRead;
  readonly follower: ShardFollower;
  readonly queue: string;
  readonly window: TakingWindow = this;
  readonly isHeadOfOthers = true;
  /** Always 0, since this shard cannot show that the worker has seen its own latest enqueue. */
  readonly revision = 0;
  /** When this worker last had a reason to follow the shard. */
  neededAt: number;
  /** When tasks last came or went. */
  changedAt = 0;
  readonly #deps: HelpedDeps;
  readonly #watchedFrom: Revision;
  #next: Next | "none" | undefined;
  /** The first task of the shard, and since when it is. */
  #first: { readonly entry: ReadyEntry | undefined; readonly since: number } | undefined;

  constructor(deps: HelpedDeps, shard: ShardToRead, follower: ShardFollower, from: Revision) {
    this.#deps = deps;
    this.shard = shard;
    this.queue = shard.queue;
    this.follower = follower;
    this.#watchedFrom = from;
    this.neededAt = deps.runtime.clock.monotonic();
  }

  get size(): number {
    return this.head ? this.follower.window.size : 0;
  }

  get ordinary(): number {
    return this.head ? this.follower.window.ordinary : 0;
  }

  get head(): ReadyEntry | undefined {
    return this.#find()?.entry;
  }

  get headOrder(): string | undefined {
    return this.#find()?.order;
  }

  /** Tasks that are not read yet hold back only those of lower priorities. */
  get knownBefore(): string | undefined {
    const { knownBefore } = this.follower.window;
    return knownBefore === undefined ? undefined : `${readyLevel(knownBefore) || "0"}~`;
  }

  refillSoon(): void {
    this.reconsider();
    this.follower.refillSoon();
  }

  /** Forgets which task is next: tasks, busy flags or the time have changed. */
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

  pass(entry: ReadyEntry): void {
    this.follower.window.pass(entry);
    this.follower.skipped += 1;
  }

  claimAbove(level: string | undefined): boolean {
    const { head, entries } = this.follower.window;
    if (level === undefined || !head || levelOf(head.position) >= level) return false;
    const entry = entries.find((each) => this.#deps.arbiter.isOverdue(each, this.#watchedFrom));
    if (!entry || levelOf(entry.position) >= level) return false;
    this.#next = { entry, order: readyOrder(entry.key) };
    return true;
  }

  #find(): Next | undefined {
    if (this.follower.window.size === 0) return undefined;
    this.#next ??= this.#choose() ?? "none";
    return this.#next === "none" ? undefined : this.#next;
  }

  #choose(): Next | undefined {
    const now = this.#deps.runtime.clock.monotonic();
    for (const entry of this.follower.window.entries) {
      const { at, isFirst } = this.#eligibility(entry);
      if (at <= now) {
        const order = amongOwn(readyOrder(entry.key));
        return { entry: isFirst ? entry : this.#awayFromOthers(entry, now), order };
      }
      this.#deps.arbiter.wakeAt(at);
    }
    return undefined;
  }

  /** A task in place of `first` that other workers are unlikely to be taking. */
  #awayFromOthers(first: ReadyEntry, now: number): ReadyEntry {
    const { arbiter, runtime } = this.#deps;
    const { window, takenByOthers } = this.follower;
    if (this.#first?.entry !== first) this.#first = { entry: first, since: now };
    if (now - takenByOthers.at >= arbiter.contestedMs) return first;
    window.grow(Math.min(KNOWN_MAX, 8 * takenByOthers.count));
    const last = amongOwn(readyOrder(first.key));
    const end = window.entries.findLastIndex(({ key }) => readyOrder(key) <= last) + 1;
    // If the first task has stayed for long, its owner is not taking, so the front is free too.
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
