/**
 * Decides which tasks are blamed when a worker dies, so that a task that kills its process finally
 * fails, and the tasks beside it do not.
 *
 * Usually nothing shows what killed a process, so the loss counts against all tasks that the worker
 * held ({@link blameFor}). A task with {@link SUSPECT_FROM} losses is a *suspect*. Workers start
 * suspects apart from other tasks ({@link startedTogether}), and then start nothing else for a
 * while ({@link aloneMs}), so that the next loss shows which task causes it.
 *
 * For example, tasks A and B are lost together twice, and become suspects. Each then starts alone.
 * B succeeds. A is lost a third time, as the only task of its worker, and fails.
 *
 * What dies is a process, which may have several workers. So "the only task" counts the tasks of
 * all of them, and "started last" their suspects, as far as the dead worker has recorded those
 * (`probation.ts`).
 *
 * A task that ends an attempt itself is no longer a suspect ({@link clearedCounts}).
 */

import { hasSteps, lossesOf } from "../../task/records/current.ts";
import { afterCleared } from "../../task/records/next-counts.ts";
import type { Counts } from "../../task/records/records.ts";

/** Losses that make a task a suspect. */
const SUSPECT_FROM = 2;

/** Losses after which a task fails, whatever ran beside it. */
const LOST_WORKERS_MAX = 10;

/** A suspect fails after being started last this many times in a row, even beside other tasks. */
const STARTED_LAST_MAX = 3;

/** A group of new suspects may fill this fraction (1/32) of a worker's slots. */
const GROUPS = 32;

/** How long a new suspect runs alone, and the most to which that time grows. */
const ALONE_MS = 10_000;
const ALONE_MS_MAX = 160_000;

/** What the other workers of a process held when one of them took a suspect, or took later. */
export type Beside = "tasks" | "suspects";

/** How a dead worker ended, and the tasks that it held. */
export interface WorkerEnd {
  /** The worker had been told to stop, or the store has lost writes. */
  readonly wasStopping: boolean;
  /** Its process has exited, and was not killed, while it held a task that was lost before. */
  readonly hasExited?: boolean;
  /**
   * Set if the process has recorded the task whose unhandled error or exit ended it. There is no
   * `taskId` if that task was not one of this worker.
   */
  readonly crash?: { readonly taskId: string | undefined };
  /** Some of these tasks may have ended already. */
  readonly taskCount: number;
  /** The ids in the last batch that it took. */
  readonly lastBatch: readonly string[];
  /** The {@link Beside} of that batch, or a value of a newer version. */
  readonly beside?: string | undefined;
  /** What other workers of its process have begun to take after that batch. */
  readonly overtakenBy?: Beside | undefined;
}

/** What counts against a task. Its state stores these numbers as `lost` and `accused`. */
interface Blame {
  readonly losses: number;
  /** How often in a row it was the suspect that a dead worker had started last. */
  readonly timesStartedLast: number;
}

/** Judges task `id` of a dead worker, given its blame `before` this loss. */
export function blameFor(
  id: string,
  before: Blame,
  { wasStopping, hasExited, crash, taskCount, lastBatch, beside, overtakenBy }: WorkerEnd,
): Blame & { readonly mustFail: boolean } {
  const hasOtherCause = wasStopping || (crash !== undefined && crash.taskId !== id);
  if (hasOtherCause) return { ...before, mustFail: false };
  const losses = before.losses + 1;
  // An exit that names no task is probably a crash loop that has nothing to do with the tasks. Each
  // such loss takes a lease time, except the first (`worker/departure.ts`), so one more is allowed.
  if (hasExited && !crash) {
    return { losses, timesStartedLast: 0, mustFail: losses > LOST_WORKERS_MAX };
  }
  const wasSuspect = before.losses >= SUSPECT_FROM;
  // A task that kills its process quickly is the last that the worker starts.
  const wasLastInWorker = lastBatch.length === 1 && lastBatch[0] === id;
  // Ordinary tasks go on in the other workers, and would leave no suspect the last.
  const wasStartedLast = wasSuspect && wasLastInWorker && overtakenBy !== "suspects";
  const timesStartedLast = wasStartedLast ? before.timesStartedLast + 1 : 0;
  const isOnlyCause = (taskCount === 1 && !beside && !overtakenBy) || crash !== undefined;
  // One worker lets its suspects take turns at being last (`startedTogether`). Several may start
  // theirs in the same order each time, so being last counts only once the suspects before it have
  // had the longest probation in which to kill the process.
  const isOrderTelling = beside !== "suspects" || aloneMs({ lost: before.losses }) === ALONE_MS_MAX;
  const wasLastTooOften = isOrderTelling && timesStartedLast >= STARTED_LAST_MAX;
  const hasReachedMax = wasLastTooOften || losses >= LOST_WORKERS_MAX;
  return { losses, timesStartedLast, mustFail: (wasSuspect && isOnlyCause) || hasReachedMax };
}

/** Whether a task with these counters is a suspect, and so must start in isolation. */
export function isSuspect(counts: Partial<Counts>): boolean {
  return lossesOf(counts) >= SUSPECT_FROM;
}

/**
 * How long a worker starts nothing else after a suspect (`worker/take/probation.ts`). The time
 * doubles with each loss, for tasks that take longer to kill their process.
 */
export function aloneMs(counts: Partial<Counts>): number {
  return Math.min(ALONE_MS_MAX, ALONE_MS * 2 ** (lossesOf(counts) - SUSPECT_FROM));
}

/** Chooses which of these tasks a worker with `slots` slots may start at once. */
export function startedTogether<Task extends Partial<Counts>>(
  tasks: readonly Task[],
  slots: number,
): readonly Task[] {
  if (!tasks.some(isSuspect)) return tasks;
  // A suspect that a dead worker had started last goes first, so it is alone on a restarted worker.
  const startedLast = tasks.find((task) => task.accused);
  if (startedLast) return [startedLast];
  const level = suspicionLevel(tasks[0]);
  const firstOther = tasks.findIndex((task) => suspicionLevel(task) !== level);
  const alike = firstOther < 0 ? tasks : tasks.slice(0, firstOther);
  if (level === 0) return alike;
  // A worker with many slots may lose many tasks at once, so new suspects first start in groups.
  // The tasks of a group that is lost then start one by one.
  return alike.slice(0, level === SUSPECT_FROM ? Math.ceil(slots / GROUPS) : 1);
}

/** 0 for no suspect, `SUSPECT_FROM` for a new one, and one more for all with further losses. */
function suspicionLevel(counts?: Partial<Counts>): number {
  const lost = lossesOf(counts);
  return lost < SUSPECT_FROM ? 0 : Math.min(lost, SUSPECT_FROM + 1);
}

/**
 * The counters that change when a task ends an attempt itself, by a failure, a snooze or a sleep.
 * A workflow's losses count from zero again. Another task keeps as many as make no suspect.
 */
export function clearedCounts(counts: Partial<Counts>): Partial<Counts> {
  const lossesMax = hasSteps(counts) ? 0 : SUSPECT_FROM - 1;
  return afterCleared(counts, lossesMax);
}
