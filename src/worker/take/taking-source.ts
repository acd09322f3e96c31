/**
 * The common interface of the three sources from which a worker takes tasks: the shards (partitions
 * of a queue) that it owns, those of other workers that it helps with, and a queue's subqueues (its
 * tasks with limits, grouped by limits and keys). Each source has a window, its next tasks in
 * memory, and `picker.ts` merges the windows.
 *
 * A task's `order` is text that sorts by priority and then by age, and its `level` is the priority
 * part of that text. In both, smaller means more urgent.
 */
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Revision } from "../../store/store.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";

/** Only the window of subqueues has these. A `semaphore` names the permits of one limit and key. */
interface PermitQueries {
  /** Whether tasks in it can start only when a permit of this semaphore is given back. */
  waitsFor?(semaphore: string): boolean;
  /** False if it is certain that no task in it would take a free permit of this semaphore. */
  mayNeed?(semaphore: string): boolean;
  /** If exactly one subqueue would use a free permit of this semaphore, its first task. */
  onlyHeadFor?(semaphore: string): ReadyEntry | undefined;
  /**
   * Whether some task has a claim to the semaphore beside `entry`: an earlier task of the same
   * subqueue, or any task of another subqueue.
   */
  hasRivalOf?(entry: ReadyEntry, semaphore: string): boolean;
  /** Whether tasks in it wait for a permit of any semaphore. */
  readonly lacksPermit?: boolean;
  /** For each task that waits for this semaphore and is not idle, its limits; in order. */
  limitsOfTasksAwaiting?(semaphore: string): Iterable<readonly LimitRecord[]>;
  /** For each task whose permits are free by now but that is left to other workers, its limits. */
  leftToOthers?(): Iterable<readonly LimitRecord[]>;
}

/** The next tasks of one source, in order. */
export interface TakingWindow extends PermitQueries {
  /** Approximate number of tasks in it. */
  readonly size: number;
  /** The number of its tasks that are not idle (`when: "idle"`). These come first. */
  readonly ordinaryCount: number;
  readonly head: ReadyEntry | undefined;
  /** The order of {@link head}. */
  readonly headOrder: string | undefined;
  /** All tasks before this order have been read; `undefined` if all tasks have. */
  readonly knownBefore: string | undefined;
  /**
   * Removes and returns the head, so that the worker can take it in the store. Returns `undefined`
   * if the head can no longer start; another task is the head then.
   */
  takeHead(): ReadyEntry | undefined;
  /** Puts back a task that could not be taken from the store. */
  putBack(entry: ReadyEntry): void;
  /** Drops a task that {@link takeHead} has returned but that is obsolete, as an expired one is. */
  drop(entry: ReadyEntry): void;
  /**
   * Only in the window of subqueues. It decides when keyed tasks, whose limits are per key, go
   * before the queue's other tasks. By their order alone they would come last in their priority.
   */
  readonly alternation?: KindAlternation;
  /** Whether another worker is first in line for {@link head}. */
  readonly isHeadOfOthers?: boolean;
  /**
   * Only in windows that leave some tasks to other workers. The worker calls it before it takes a
   * task of `level`, or with `undefined` if it has found no task. The window may then make one of
   * the left tasks its head, if that is more urgent. Returns whether it did.
   */
  claimAbove?(level: string | undefined): boolean;
}

/** The part of a window that is needed to take its head. */
export type NextTask = Pick<
  TakingWindow,
  "head" | "headOrder" | "takeHead" | "putBack" | "drop" | "isHeadOfOthers" | "claimAbove"
>;

/** Alternates between a queue's keyed tasks and all its others; see `limits/alternation.ts`. */
export interface KindAlternation {
  /**
   * Returns `first`, the first task of the queue, or a keyed task that goes before it. `order` is
   * the position of `first`, or the earliest that it can have if it has not been read yet.
   * `joinsBatch` tells whether a task needs no slot, because a batch has space for it.
   */
  choose(
    first: NextTask | undefined,
    order: string,
    joinsBatch: (entry: ReadyEntry) => boolean,
  ): NextTask | undefined;
  /** Notes that the chosen task gets a slot. Returns a function that undoes it. */
  count(entry: ReadyEntry): () => void;
}

/** Tasks of one queue that this worker follows. */
export interface TakingSource {
  readonly queue: string;
  /** The key prefix of the shard, if the source is one that this worker owns. */
  readonly prefix?: string;
  readonly window: TakingWindow;
  /** The revision up to which the source has seen the store's changes. */
  readonly revision: Revision;
  /** Resolves to whether the source has caught up with `revision` within `ms`. */
  reaches?(revision: Revision, ms: number): Promise<boolean>;
  /** Reads more in the background if few tasks are left. */
  refillSoon(): void;
}
