/**
 * The types of a subqueue: the waiting tasks of one queue that have the same limits and keys. If a
 * task type has a limit for each customer, every customer has a subqueue. So a customer whose limit
 * is exhausted can be skipped as a whole.
 *
 * To start, a task needs a permit of each limit. A `semaphore` names the permits of one limit and
 * key. A `position` is text that sorts in the order of starts (`round-robin.ts`).
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { WatchEvent } from "../../../store/store.ts";
import { limitsToPass } from "../../../task/records/index-entries.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import type { StartableSince } from "../arbiter/arbiter.ts";
import type { ReadyFeed } from "../ready-feed.ts";
import type { RoundRobinMember } from "./round-robin.ts";

/**
 * The state of a subqueue in one worker. Only `SubqueueIndex.move` changes it.
 *
 * - `ready`: its first task may be able to start.
 * - `blocked`: it waits for a permit of `semaphore`.
 * - `left`: another worker should take its first task.
 * - `loading`: it may have tasks, but none is in memory.
 * - `reloading`: it was evicted from the cache, and its tasks are being read again.
 * - `removed`: this object is no longer in use, so late reads must ignore it.
 */
export type SubqueueState =
  | { readonly name: "ready"; readonly position: string }
  | { readonly name: "blocked"; readonly position: string; readonly semaphore: string }
  | { readonly name: "left" | "loading" | "reloading" | "removed"; readonly position?: never };

/** What a worker knows of every subqueue, even if its tasks were evicted from the cache. */
export interface Subqueue extends RoundRobinMember {
  state: SubqueueState;
  /** The position that a keyed subqueue would have by priority and age alone. */
  age: string | undefined;
}

/** A subqueue with a cache of its first tasks. */
export interface CachedSubqueue extends Subqueue {
  /** Holds the cached tasks, in `feed.window`, and reads more. */
  readonly feed: ReadyFeed;
  /** Set while only the keys of its tasks were read (`keys-only.ts`). */
  keysOnly?: { readonly neighbours: readonly string[] | undefined; isReading: boolean } | undefined;
  /** Set while other tasks wait for its read (`load-waits.ts`). A number is the monotonic end. */
  loadWait?: "read-not-begun" | number | undefined;
  /**
   * Set while all subqueues are being listed again, until the listing reaches this one: the watch
   * events since the listing began, which must be applied on top of its page.
   */
  eventsToReplay?: WatchEvent[];
  // The other fields serve `arbiter/subqueue-choice.ts`, which decides which worker takes a task.
  /** Its head lacked a permit when it was last checked. */
  wasBlocked?: boolean;
  /** The semaphore that it last had to wait for. */
  lastBlockedOn?: string;
  /** When its head became able to start. A worker's wait for earlier candidates counts from it. */
  startableSince?: StartableSince;
  /** It had fewer permits than tasks when it was last checked. */
  isScarce?: boolean;
  /** The key of a head that this worker leaves to an earlier candidate for now, and since when. */
  yieldedHead?: { readonly key: string; readonly at: number };
  /** A task that this worker takes without waiting any longer for other workers to take it. */
  claimed?: ReadyEntry | undefined;
}

/** The limits that a task must pass to start now, without those that it holds already. */
export function limitsNeeded({ record }: ReadyEntry): readonly LimitRecord[] {
  return limitsToPass(record, record);
}
