/**
 * The common interface of all that a worker takes tasks from: its own shards, shards of other
 * workers, and subqueues. Each source has a *window*, its first tasks in memory. A task's *order*
 * is text that sorts by priority and then by age; its *level* is the priority part of that text.
 */
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Revision } from "../../store/store.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";

/** The next tasks of one source, in order. */
export interface TakingWindow {
  /** Approximate number of tasks in it. */
  readonly size: number;
  /** Number of tasks at its head that are not idle. */
  readonly ordinary: number;
  readonly head: ReadyEntry | undefined;
  /** The position of {@link head} in taking order; see `readyOrder`. */
  readonly headOrder: string | undefined;
  /** Everything before this position in taking order is known; `undefined`: everything is. */
  readonly knownBefore: string | undefined;
  /**
   * Removes the head, to take it from the store. `undefined`: it can no longer start, and another
   * task is the head.
   */
  takeHead(): ReadyEntry | undefined;
  /** Puts back a task that could not be taken from the store. */
  putBack(entry: ReadyEntry): void;
  /** Forgets a removed task that no worker should take. */
  pass(entry: ReadyEntry): void;
  /** Only subqueues have this. Without it, their keyed tasks come last in their priority. */
  readonly alternation?: KindAlternation;
  /** Whether {@link head} has another worker as its first candidate. */
  readonly isHeadOfOthers?: boolean;
  /**
   * Only windows that leave tasks to other workers have this. It is called before the worker takes
   * a task of `level`, or none at all, and returns whether a left task has become the head instead.
   */
  claimAbove?(level: string | undefined): boolean;
  /** Whether tasks in it can start only when a permit of this semaphore is given back. */
  waitsFor?(semaphore: string): boolean;
  /** False if it is certain that no task in it would take a free permit of this semaphore. */
  mayNeed?(semaphore: string): boolean;
  /** The first task of the one subqueue that would take it; `undefined` if there may be several. */
  onlyHeadFor?(semaphore: string): ReadyEntry | undefined;
  /**
   * Whether an earlier task of this task's subqueue, or another subqueue, waits for the semaphore.
   */
  hasRivalOf?(entry: ReadyEntry, semaphore: string): boolean;
  /** Whether tasks in it wait for a permit of any semaphore. */
  readonly lacksPermit?: boolean;
  /** The limits of the tasks that wait for this semaphore and are not idle, in order. */
  neededOf?(semaphore: string): Iterable<readonly LimitRecord[]>;
  /** The limits of tasks whose permits are free by now, but that are left to other workers. */
  leftToOthers?(): Iterable<readonly LimitRecord[]>;
}

/** The part of a window that is needed to take its head. */
export type NextTask = Pick<
  TakingWindow,
  "head" | "headOrder" | "takeHead" | "putBack" | "pass" | "isHeadOfOthers" | "claimAbove"
>;

/** Alternates between keyed and plain tasks in one queue; see `limits/alternation.ts`. */
export interface KindAlternation {
  /**
   * Returns `first`, the first task of the queue, or a keyed task that goes before it. `order` is
   * the position of `first`, or the earliest that it can have if it has not been read yet.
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
  readonly window: TakingWindow;
  /** The revision up to which it knows of changes. */
  readonly revision: Revision;
  /** Resolves to whether it has reached `revision` within `ms`. */
  reaches?(revision: Revision, ms: number): Promise<boolean>;
  /** Reads more in the background if few tasks are left. */
  refillSoon(): void;
}
