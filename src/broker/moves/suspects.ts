/**
 * Decides which tasks are blamed when a worker vanishes, so that a task that kills its process
 * finally fails, and the tasks beside it do not.
 *
 * Usually nothing shows what killed a process, only which tasks the worker held. So a loss counts
 * against all of them, unless the worker had been told to stop: then the process was ended from
 * outside. After an unhandled error, the process may record which task caused it
 * (`worker/run/strays.ts`), and the loss counts against that task alone.
 *
 * A task that was lost {@link SUSPECT_FROM} times is a suspect and starts alone: for a while, or
 * until it has ended, its worker starts nothing else (`worker/take/probation.ts`). If it is lost
 * again as the only task of its worker, it fails.
 *
 * If other tasks ran beside it, the suspect that was started last is accused, because a task that
 * kills its process soon will do so again. It starts before all others next time, so it is alone on
 * a restarted worker. If it is the last one again, no other task was started before the loss. After
 * {@link ACCUSED_MAX} times in a row it fails. The time for which a suspect runs alone grows with
 * each loss, for tasks that take longer to kill their process. In any case, a task fails after
 * {@link LOST_WORKERS_MAX} losses.
 *
 * A process that exits knows whether a task that was lost before has made it do so. If none has,
 * this is probably a crash loop that has nothing to do with its tasks. They then fail only after
 * {@link LOST_WORKERS_MAX} losses, which takes as many leases (`worker/departure.ts`).
 *
 * A worker with many slots may lose many tasks at once. So suspects first start in groups, at most
 * {@link GROUPS} of them. The tasks of a group that is lost then start one by one.
 *
 * A task that ends an attempt itself is no longer a suspect. The same holds for a workflow that
 * makes progress: its losses count from zero once its attempt has recorded a step. A workflow that
 * kills its workers reaches the same step each time, and records nothing new before that. Steps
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

const GROUPS = 32;

const ALONE_MS = 10_000;
const ALONE_MS_MAX = 160_000;

/** The tasks that a vanished worker held, and how it ended. */
export interface Remains {
  /** It had been told to stop, or the store has lost writes. */
  readonly stopping: boolean;
  /** Its process has exited while it held a task that had lost a worker before. */
  readonly exited?: boolean;
  /** Number of tasks; some may have ended already. */
  readonly count: number;
  /** The tasks of its last batch. */
  readonly newest: readonly string[];
  /**
   * The task that ended the process, by an unhandled error or an exit, as far as known. Empty if it
   * was a task of another worker in the process.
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

/** Judges a task of a vanished worker, by what counted against it before. */
export function blameFor(
  id: string,
  { lost: before, accused: accusedBefore }: Omit<Blame, "guilty">,
  { stopping, exited, count, newest, stray }: Remains,
): Blame {
  if (stopping || (stray !== undefined && stray !== id)) {
    return { lost: before, accused: accusedBefore, guilty: false };
  }
  const lost = before + 1;
  // The first exit has cost no lease, so it is not one of those losses.
  if (exited && stray === undefined) return { lost, accused: 0, guilty: lost > LOST_WORKERS_MAX };
  const suspect = before >= SUSPECT_FROM;
  const last = suspect && newest.length === 1 && newest[0] === id;
  const accused = last ? accusedBefore + 1 : 0;
  const alone = count === 1 || stray !== undefined;
  const guilty = (suspect && alone) || accused >= ACCUSED_MAX || lost >= LOST_WORKERS_MAX;
  return { lost, accused, guilty };
}

/** Whether a task starts alone. */
export function isSuspect(counts: Partial<Counts>): boolean {
  return lossesOf(counts) >= SUSPECT_FROM;
}

/** How long a worker starts nothing else after a suspect. */
export function aloneMs(counts: Partial<Counts>): number {
  return Math.min(ALONE_MS_MAX, ALONE_MS * 2 ** (lossesOf(counts) - SUSPECT_FROM));
}

/** The leading tasks of a list that a worker with `slots` slots may start together. */
export function startedTogether<Task extends Partial<Counts>>(
  tasks: readonly Task[],
  slots: number,
): readonly Task[] {
  if (!tasks.some(isSuspect)) return tasks;
  const accused = tasks.find((task) => task.accused);
  if (accused) return [accused];
  const level = levelOf(tasks[0]);
  const other = tasks.findIndex((task) => levelOf(task) !== level);
  const alike = other < 0 ? tasks : tasks.slice(0, other);
  if (level === 0) return alike;
  return alike.slice(0, level === SUSPECT_FROM ? Math.ceil(slots / GROUPS) : 1);
}

/** 0 for no suspect, one level for suspects that start in groups, and one for the others. */
function levelOf(counts?: Partial<Counts>): number {
  const lost = lossesOf(counts);
  return lost < SUSPECT_FROM ? 0 : Math.min(lost, SUSPECT_FROM + 1);
}

/** Changes to the counts of a task that has ended an attempt itself. */
export function acquitted(counts: Partial<Counts>): Partial<Counts> {
  return afterAcquittal(counts, hasSteps(counts) ? 0 : SUSPECT_FROM - 1);
}
