/**
 * Recognizes a declared `start` that is computed from the time, such as `new Date()`. Each process
 * then stores a new rhythm, which postpones the next run.
 */
import type { RhythmRecord } from "./rhythm.ts";
import type { ScheduleRecord } from "./schedule-record.ts";

/** How much the time from loading the code to opening the app may differ between processes. */
const SLACK_MS = 300_000;
/** People write whole seconds, so such a start has to follow the clock closely. */
const WHOLE_SLACK_MS = 2_000;

/** Whether `start` has moved as far as the clock has since the record was stored. */
export function followsClock(
  { startAt }: RhythmRecord,
  { definition, updatedAt }: ScheduleRecord,
  now: number,
): boolean {
  const before = definition.rhythm.startAt;
  if (startAt === undefined || before === undefined || startAt === before) return false;
  const slackMs = startAt % 1_000 === 0 ? WHOLE_SLACK_MS : SLACK_MS;
  return Math.abs(startAt - before - (now - updatedAt)) <= slackMs;
}
