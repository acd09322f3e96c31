/** A subqueue: the waiting tasks of one queue that have the same limits and keys. */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { WatchEvent } from "../../../store/store.ts";
import { openLimits } from "../../../task/records/index-entries.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import type { StartableSince } from "../arbiter/arbiter.ts";
import type { ReadyFeed } from "../ready-feed.ts";
import type { SubqueueName } from "./round-robin.ts";

/**
 * Only `SubqueueIndex.move` changes the state of a subqueue. Positions sort in the order of starts.
 *
 * - `ready`: its first task may be able to start.
 * - `blocked`: it waits for a permit of `semaphore`.
 * - `left`: another worker should take its first task.
 * - `loading`: it may have tasks, but none is in memory.
 * - `reloading`: the same, after it was evicted from the cache.
 * - `removed`: this object is no longer in use, so late reads must ignore it.
 */
export type SubqueueState =
  | { readonly name: "ready"; readonly position: string }
  | { readonly name: "blocked"; readonly position: string; readonly semaphore: string }
  | { readonly name: "left" | "loading" | "reloading" | "removed"; readonly position?: never };

/** What a worker knows of every subqueue, even if its tasks were evicted from the cache. */
export interface Subqueue extends SubqueueName {
  state: SubqueueState;
  /** The position that a keyed subqueue would have by priority and age alone. */
  age: string | undefined;
}

/** A subqueue with a cache of its first tasks. */
export interface CachedSubqueue extends Subqueue {
  readonly feed: ReadyFeed;
  /** Set while only the keys of its tasks were read (`keys-only.ts`). */
  keysOnly?: { readonly neighbours: readonly string[] | undefined; isReading: boolean } | undefined;
  /** The monotonic time until which other tasks wait for its read (`load-waits.ts`). */
  waitUntil?: number | undefined;
  /** Set until a new listing reaches the subqueue: its events since that listing began. */
  eventsToReplay?: WatchEvent[];
  // The rest is for `arbiter/subqueue-choice.ts`.
  /** Its head lacked a permit when it was last checked. */
  wasBlocked?: boolean;
  /** The semaphore of the permit that it has lacked last. */
  lacked?: string;
  /** Since when its head may start. */
  since?: StartableSince;
  /** It had fewer permits than tasks when it was last checked. */
  isScarce?: boolean;
  /** The task that this worker has passed for its own, and when it first did. */
  passed?: { readonly key: string; readonly at: number };
  /** The task that this worker takes before it is eligible. */
  claimed?: ReadyEntry | undefined;
}

/** The limits of which a task still needs permits. */
export function limitsNeeded({ record }: ReadyEntry): readonly LimitRecord[] {
  return openLimits(record, record);
}
