/**
 * The rule for a store that is nearly full: the nearer work is to its end, the more of the quota it
 * may use. Space is freed only after a task has ended. If new work could use it all, none would.
 *
 * The *reserve* is the space that was left when the store began to refuse new tasks
 * (`admission.ts`). That is normally the last 20 % of the quota. It is less if producers have
 * filled the store while no process measured it, and their backlog must be able to run too. The
 * end of the reserve stays free, because a compaction needs space, and so the file outgrows its
 * content.
 *
 * A stated quota may be below the real one, so the store can outgrow it. The marks hold even then.
 */

import { COMMIT_BYTES_MAX } from "../../store/limits.ts";
import type { StoreUsage } from "../../store/upkeep.ts";
import { hasBegun, isUndoing } from "../../task/records/current.ts";
import type { Counts, ReadyRecord } from "../../task/records/records.ts";
import { CLOSE_SHARE } from "./admission.ts";

/** For each stage of work, the share of the reserve at which it stops. */
const RESERVE_SHARES = {
  /** The Beat queues a delayed task that has not begun: normally up to 82 % of the quota. */
  queue: 0.1,
  /** A worker takes a task that has not begun: 84 %. */
  begin: 0.2,
  /** A worker takes any other task, or a workflow starts a step: 88 %. */
  continue: 0.4,
  /** A running attempt writes, a workflow is undone, or the Beat ends an overdue task: 92 %. */
  write: 0.6,
} as const;

const FILE_GAP_SHARE = 0.01;

/** A stage of work. */
export type Stage = keyof typeof RESERVE_SHARES;

/** A measurement of the store. */
export interface SpaceReading extends StoreUsage {
  /** How many bytes were in use when it began to refuse new tasks; `undefined` if it does not. */
  readonly closedAtBytes: number | undefined;
}

/** The gap that work leaves between file and quota, for leases, heartbeats and operators. */
export function fileGapOf({ quotaBytes }: StoreUsage): number {
  return Math.min(COMMIT_BYTES_MAX, FILE_GAP_SHARE * quotaBytes);
}

/** The usage at which the reserve ends. A backlog beyond the quota gets the normal reserve. */
export function reserveEndOf({ quotaBytes, closedAtBytes = 0 }: SpaceReading): number {
  return closedAtBytes < quotaBytes ? quotaBytes : closedAtBytes + (1 - CLOSE_SHARE) * quotaBytes;
}

/** Whether the space in use, with `moreBytes`, is below the mark of this stage. */
export function isBelowMark(stage: Stage, reading: SpaceReading, moreBytes = 0): boolean {
  const { usedBytes, quotaBytes, closedAtBytes = 0 } = reading;
  const reserveFrom = Math.max(CLOSE_SHARE * quotaBytes, closedAtBytes);
  const reserveBytes = reserveEndOf(reading) - reserveFrom;
  return usedBytes + moreBytes < reserveFrom + RESERVE_SHARES[stage] * reserveBytes;
}

/** Whether etcd accepts `moreBytes`, which it adds to the file's size, however much is free. */
export function fitsFile(usage: StoreUsage, moreBytes: number): boolean {
  // Either etcd's own quota is higher, or etcd refuses writes itself.
  if (usage.fileBytes > usage.quotaBytes) return true;
  return usage.fileBytes + moreBytes < usage.quotaBytes - fileGapOf(usage);
}

/** The stage of a workflow's next step. Undos go furthest, since its removal waits for them. */
export function stageOfStep(counts: Partial<Counts>): Stage {
  return isUndoing(counts) ? "write" : "continue";
}

/** The stage of a take. A step has begun with its workflow. */
export function stageOfTake(
  { parent }: Pick<ReadyRecord, "parent">,
  counts: Partial<Counts> = {},
): Stage {
  return parent !== undefined || hasBegun(counts) ? stageOfStep(counts) : "begin";
}
