/**
 * Detects a mistake in a schedule that is declared in code: a `start` computed from the current
 * time, such as `start: new Date()`. Every process then declares a different schedule, and each
 * process start postpones the next run. The caller publishes a warning.
 */

import type { ScheduleRecord } from "./schedule-record.ts";
import type { TimingRecord } from "./timing.ts";

/** How much the time from loading the code to opening the app may differ between processes. */
const SLACK_MS = 300_000;
/** The tolerance for a start in whole seconds, which a person has probably written by hand. */
const WHOLE_SLACK_MS = 2_000;

/**
 * Whether the declared `startAt` differs from the stored one by about the time that has passed
 * since the record was stored.
 */
export function isStartMoving(
  { startAt }: TimingRecord,
  { definition, updatedAt }: ScheduleRecord,
  now: number,
): boolean {
  const before = definition.rhythm.startAt;
  if (startAt === undefined || before === undefined || startAt === before) return false;
  const slackMs = startAt % 1_000 === 0 ? WHOLE_SLACK_MS : SLACK_MS;
  return Math.abs(startAt - before - (now - updatedAt)) <= slackMs;
}
