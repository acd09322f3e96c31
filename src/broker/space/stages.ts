/**
 * The rule for a store that is nearly full: the nearer work is to its end, the more of the quota it
 * may use. Space is freed only after a task has ended. If new work could use it all, none would.
 *
 * The *reserve* is the space that was left when the store began to refuse new tasks
 * (`admission.ts`). That is normally the last 20 % of the quota. It is less if producers have
 * filled the store while no process measured it, and their backlog must be able to run too.
 */

import type { StoreUsage } from "../../store/upkeep.ts";
import { hasBegun } from "../../task/records/current.ts";
import type { Counts, ReadyRecord } from "../../task/records/records.ts";
import { CLOSE_SHARE } from "./admission.ts";

/** For each stage of work, the share of the reserve at which it stops. */
const RESERVE_SHARES = {
  /** The Beat queues a delayed task that has not begun: normally up to 82 % of the quota. */
  queue: 0.1,
  /** A worker takes a task that has not begun: 85 %. */
  begin: 0.25,
  /** A worker takes any other task, or a workflow starts a step: 90 %. */
  continue: 0.5,
  /** A running attempt writes, or the Beat ends an overdue task: 95 %. */
  write: 0.75,
} as const;

/** A stage of work. */
export type Stage = keyof typeof RESERVE_SHARES;

/** A measurement of the store. */
export interface SpaceReading extends StoreUsage {
  /** How many bytes were in use when it began to refuse new tasks; `undefined` if it does not. */
  readonly closedAtBytes: number | undefined;
}

/** The used space from which work of this stage waits. */
export function markOf(stage: Stage, { quotaBytes, closedAtBytes = 0 }: SpaceReading): number {
  const reserveFrom = Math.max(CLOSE_SHARE * quotaBytes, closedAtBytes);
  return reserveFrom + RESERVE_SHARES[stage] * (quotaBytes - reserveFrom);
}

/** The stage of a take. A step has begun with its workflow. */
export function stageOfTake(
  { parent }: Pick<ReadyRecord, "parent">,
  counts: Partial<Counts> = {},
): "begin" | "continue" {
  return parent !== undefined || hasBegun(counts) ? "continue" : "begin";
}
