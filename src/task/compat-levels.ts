/**
 * Compatibility levels: which features a version of etask must know to handle a task.
 *
 * compat(data): older versions of etask may use the same store. They would run a task without its
 * steps, end it without telling its parent, sweep it too early, exceed its limits, begin it twice,
 * or skip its undo. So a task with features that they do not know is stored where they do not look:
 * in shards (partitions of a queue) of its own, under an id with a marker, in records of a version
 * that they do not read. After its end, all versions can read its state, so that they see the end
 * if they wait for it. All other tasks are written as they always were.
 *
 * For example, a plain task waits at `ready/mail/3/…` or `due/…/{id}`. With `atMostOnce`, the same
 * task waits at `ready/mail/73/…` or `due/…/,{id}`, and its records have version 3.
 *
 * Only `src/task/` imports this file. Other folders get keys and encoders from `task-format.ts`.
 */

import { isWorkflowOrStep } from "./records/current.ts";
import type { RECORD_VERSIONS } from "./records/record-schema.ts";
import type { Counts, ReadyRecord } from "./records/records.ts";

/** The fields of a task that determine its level. */
export type TaskNeeds = Pick<ReadyRecord, "parent" | "limits" | "atMostOnce" | "round">;

/** Features that some versions of etask know and older ones do not. */
export interface Level {
  /** Version of the records of a task at this level. */
  readonly version: (typeof RECORD_VERSIONS)[number];
  /** Prefix of such a task's id in entries that are ordered by time; no id contains it. */
  readonly marker: string;
  /**
   * The first of the level's eight shards, a multiple of 10. In a key it must sort after the plain
   * shards `0/` to `7/`, and before `9/`, where tasks with limits wait. Hence 70, 80 and 880.
   */
  readonly shard: number;
  /** `counts` is from the task's state. `ended` asks about its entries after its end. */
  needs(task: TaskNeeds, counts: Partial<Counts>, ended: boolean): boolean;
}

/**
 * A version that knows a level knows all before it, and a task is stored at the last level that it
 * needs. Tasks with limits wait under `9/` at every level: an older worker that finds a newer task
 * there reports its record and skips it. compat(data): stored tasks fix these four levels. Add
 * no other: a new feature needs a layout of the store instead (`records/meta.ts`).
 */
export const LEVELS: readonly Level[] = [
  { version: 1, marker: "", shard: 0, needs: () => true },
  { version: 2, marker: "+", shard: 80, needs: hasStepsOrLimits },
  { version: 3, marker: ",", shard: 70, needs: beginsOnce },
  { version: 4, marker: "-", shard: 880, needs: hasUndoOrStartedOver },
];

function hasStepsOrLimits(task: TaskNeeds, counts: Partial<Counts>, ended: boolean): boolean {
  return (task.limits !== undefined && !ended) || isWorkflowOrStep(task, counts);
}

function beginsOnce(task: TaskNeeds, counts: Partial<Counts>, ended: boolean): boolean {
  const atMostOnce = task.atMostOnce ?? task.parent?.atMostOnce;
  return atMostOnce === 1 && mustStayHidden(task, counts, ended);
}

function hasUndoOrStartedOver(task: TaskNeeds, counts: Partial<Counts>, ended: boolean): boolean {
  return Boolean(task.round ?? counts.undo) && mustStayHidden(task, counts, ended);
}

/** Any version may remove an ended task, except workflows and steps: they are removed together. */
function mustStayHidden(task: TaskNeeds, counts: Partial<Counts>, ended: boolean): boolean {
  return !ended || isWorkflowOrStep(task, counts);
}

/** The index in {@link LEVELS} of the level that a task needs. */
export function neededLevel(
  task: TaskNeeds,
  counts: Partial<Counts> = NO_COUNTS,
  ended = false,
): number {
  let level = LEVELS.length - 1;
  while (!LEVELS[level]?.needs(task, counts, ended)) level -= 1;
  return level;
}

const NO_COUNTS: Partial<Counts> = {};

/** The markers of all levels. */
export const MARKERS: string = LEVELS.map(({ marker }) => marker).join("");
