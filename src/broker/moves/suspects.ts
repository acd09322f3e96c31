/**
 * Decides which tasks are blamed when a worker dies, so that a task that kills its process finally
 * fails, and the tasks beside it do not. The rescuer of the dead worker calls {@link blameFor} for
 * each task. Workers use the other functions to start suspicious tasks in isolation.
 *
 * **Counting losses.** Usually nothing shows what killed a process, so the *loss* counts against
 * all tasks that the worker held. There are three special cases:
 *
 * - The worker had been told to stop, and so was killed from outside. No task is blamed.
 * - The process has recorded the task whose unhandled error ended it, the *stray*
 *   (`worker/run/strays.ts`). Only that task is blamed.
 * - The process exited, and knows that no task which was lost before made it do so. This is
 *   probably a crash loop that has nothing to do with its tasks, so they fail only after
 *   {@link LOST_WORKERS_MAX} losses. Each of those takes a lease time (`worker/departure.ts`).
 *
 * **Isolating suspects.** A task with {@link SUSPECT_FROM} losses is a *suspect*. After starting
 * it, its worker starts nothing else for a while (`worker/take/probation.ts`). That time doubles
 * with each loss, for tasks that take longer to kill their process. A worker with many slots may
 * lose many tasks at once, so new suspects first start in at most {@link GROUPS} groups. The tasks
 * of a group that is lost then start one by one.
 *
 * **Failing.** A suspect fails if it is lost as the only task of its worker. If other tasks ran
 * beside it, the suspect that was started last is *accused*, because a task that kills its process
 * quickly is the last to start. An accused task starts before all others next time, so it is alone
 * on a restarted worker. It fails after {@link ACCUSED_MAX} accusations in a row. In any case, a
 * task fails after {@link LOST_WORKERS_MAX} losses.
 *
 * **Acquittal.** A task that ends an attempt itself, by a failure, a snooze or a sleep, is no
 * longer a suspect. A workflow's losses also count from zero once its attempt has recorded a step:
 * one that kills its workers would reach the same step each time, and record nothing new. Steps
 * that run as tasks elsewhere prove nothing about the workflow, so their ends do not count.
 */

import { hasSteps, lossesOf } from "../../task/records/current.ts";
import { afterAcquittal } from "../../task/records/next-counts.ts";
import type { Counts } from "../../task/records/records.ts";

/** Losses that make a task a suspect. */
const SUSPECT_FROM = 2;

/** Losses after which a task fails, whatever ran beside it. */
const LOST_WORKERS_MAX = 10;

/** A suspect fails after being started last this many times in a row, even beside other tasks. */
const ACCUSED_MAX = 3;

/** A group of new suspects may fill this fraction (1/32) of a worker's slots. */
const GROUPS = 32;

/** How long a new suspect runs alone, and the most to which that time grows. */
const ALONE_MS = 10_000;
const ALONE_MS_MAX = 160_000;

/** The tasks that a vanished worker held, and how it ended. */
export interface Remains {
  /** The worker had been told to stop, or the store has lost writes. No task is blamed then. */
  readonly stopping: boolean;
  /** Its process has exited while it held a task that had lost a worker before. */
  readonly exited?: boolean;
  /** Number of tasks; some may have ended already. */
  readonly count: number;
  /** The tasks of its last batch. */
  readonly newest: readonly string[];
  /**
   * The id of the task that ended the process by an unhandled error or an exit, if that is known.
   * An empty string means a task of another worker in the same process.
   */
  readonly stray?: string;
}

/** What a loss means for one task. */
export interface Blame {
  /** Losses that count against it now. */
  readonly lost: number;
  /** Times in a row that it was the suspect started last. */
  readonly accused: number;
  /** It is blamed for the loss of its workers, and fails. */
  readonly guilty: boolean;
}

/** Judges task `id` of a dead worker, given its counts before this loss. */
export function blameFor(
  id: string,
  { lost: lostBefore, accused: accusedBefore }: Omit<Blame, "guilty">,
  { stopping, exited, count, newest, stray }: Remains,
): Blame {
  if (stopping || (stray !== undefined && stray !== id)) {
    return { lost: lostBefore, accused: accusedBefore, guilty: false };
  }
  const lost = lostBefore + 1;
  // `>` rather than `>=`: the first exit did not wait for a lease to expire, so it is not counted.
  if (exited && stray === undefined) return { lost, accused: 0, guilty: lost > LOST_WORKERS_MAX };
  const suspect = lostBefore >= SUSPECT_FROM;
  const wasStartedLast = suspect && newest.length === 1 && newest[0] === id;
  const accused = wasStartedLast ? accusedBefore + 1 : 0;
  const alone = count === 1 || stray !== undefined;
  const guilty = (suspect && alone) || accused >= ACCUSED_MAX || lost >= LOST_WORKERS_MAX;
  return { lost, accused, guilty };
}

/** Whether a task with these counters is a suspect, and so must start in isolation. */
export function isSuspect(counts: Partial<Counts>): boolean {
  return lossesOf(counts) >= SUSPECT_FROM;
}

/** How long a worker starts nothing else after a suspect. */
export function aloneMs(counts: Partial<Counts>): number {
  return Math.min(ALONE_MS_MAX, ALONE_MS * 2 ** (lossesOf(counts) - SUSPECT_FROM));
}

/**
 * Chooses which of these tasks a worker with `slots` slots may start at once. Without suspects,
 * that is all of them. An accused task goes first, and alone. Otherwise it is the leading tasks
 * with the same level of suspicion: all unsuspected ones, a group of new suspects, or one other
 * suspect.
 */
export function startedTogether<Task extends Partial<Counts>>(
  tasks: readonly Task[],
  slots: number,
): readonly Task[] {
  if (!tasks.some(isSuspect)) return tasks;
  const accused = tasks.find((task) => task.accused);
  if (accused) return [accused];
  const level = suspicionLevel(tasks[0]);
  const firstOther = tasks.findIndex((task) => suspicionLevel(task) !== level);
  const alike = firstOther < 0 ? tasks : tasks.slice(0, firstOther);
  if (level === 0) return alike;
  return alike.slice(0, level === SUSPECT_FROM ? Math.ceil(slots / GROUPS) : 1);
}

/** 0 for no suspect, `SUSPECT_FROM` for a new one, and one more for all with further losses. */
function suspicionLevel(counts?: Partial<Counts>): number {
  const lost = lossesOf(counts);
  return lost < SUSPECT_FROM ? 0 : Math.min(lost, SUSPECT_FROM + 1);
}

/** The new counters of a task that has ended an attempt itself. */
export function acquitted(counts: Partial<Counts>): Partial<Counts> {
  return afterAcquittal(counts, hasSteps(counts) ? 0 : SUSPECT_FROM - 1);
}
