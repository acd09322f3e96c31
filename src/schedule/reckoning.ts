/**
 * Computes a schedule's `nextTick` when it is created, changed or resumed, and repairs the record
 * after a clock was wrong. An *instant*, or *tick*, is a time at which the schedule is due.
 *
 * The record's `lastTick` says up to when all instants were handled, so a clock that goes back
 * repeats nothing. But suppose that a clock jumps from 12:00 to 13:00 for a moment. The Beat skips
 * that hour's instants as missed, and the schedule would stay silent until the real 13:00.
 *
 * To detect this, `reckonedAt` records when the next instant was last computed from the clock
 * instead of from the previous instant. If that time is in the future, the instants before it were
 * never handled, and resuming or changing the schedule moves it back to the present (`setBack`).
 * The Beat never does that, because correct records look the same to a Beat whose clock is behind.
 *
 * Instants that were handled while the clock was ahead are remembered as ranges in `early`, and are
 * passed over when their real time comes. So none of them creates a second task.
 */
import { CLOCKS_APART_MS } from "../base/time/clock.ts";
import { nextTick } from "./rhythm.ts";
import type { ScheduleRecord } from "./schedule-record.ts";

/** Most ranges of early instants that are remembered. */
const EARLY_MAX = 10;

type Change = Omit<ScheduleRecord, "nonce">;
type WithRhythm = Pick<ScheduleRecord, "definition"> & {
  readonly early?: ScheduleRecord["early"] | undefined;
};

/** The first instant after `after` that was not handled early. */
export function nextInstant(
  { definition, early = [] }: WithRhythm,
  after: number,
): number | undefined {
  for (let last = after; ; ) {
    const tick = nextTick(definition.rhythm, last);
    const handled = early.find(([from, to]) => tick !== undefined && from <= tick && tick <= to);
    if (!handled) return tick;
    last = handled[1];
  }
}

/** Computes the next instant again, from `now` or from the last handled one, if that is later. */
export function withNextTick<Schedule extends Change>(record: Schedule, now: number): Schedule {
  const { nextTick: _old, early = [], ...rest } = setBack(record, now) ?? record;
  const { lastTick = 0 } = rest;
  const from = reckonedAtOf(record);
  // Remember the instants handled since `reckonedAt`, which is overwritten below. If `now` itself
  // turns out to be ahead, only this range shows that they must not run again.
  const handled = lastTick > from ? [...early, [from + 1, lastTick] as const] : early;
  const next = {
    ...rest,
    reckonedAt: now,
    ...(handled.length === 0 ? {} : { early: handled.slice(-EARLY_MAX) }),
  };
  const tick = nextInstant(next, Math.max(now, lastTick));
  return { ...next, ...(tick === undefined ? {} : { nextTick: tick }) } as unknown as Schedule;
}

/** Whether the record has a time further in the future than healthy clocks can differ. */
function isAhead(record: Change, now: number): boolean {
  const { lastTick = 0, updatedAt } = record;
  return Math.max(lastTick, updatedAt, reckonedAtOf(record)) > now + CLOCKS_APART_MS;
}

/**
 * Corrects a record whose next instant was put off by a clock that was ahead; `undefined` if the
 * next instant is right.
 */
export function setBack<Schedule extends Change>(
  record: Schedule,
  now: number,
): Schedule | undefined {
  if (!isAhead(record, now)) return undefined;
  const { nextTick: old, ...rest } = record;
  const { lastTick = 0, updatedAt, early = [] } = rest;
  const reckonedAt = reckonedAtOf(record);
  const clockHadJumped = reckonedAt > now + CLOCKS_APART_MS;
  const earlyRanges = early.filter(([, to]) => to > now);
  if (clockHadJumped && lastTick > reckonedAt) earlyRanges.push([reckonedAt + 1, lastTick]);
  // `lastTick` goes back only if `reckonedAt` is in the future too. An `updatedAt` in the future
  // does not prove that a wrong clock handled the instants before it.
  const goesBack = clockHadJumped && lastTick > now + CLOCKS_APART_MS;
  const next = {
    ...rest,
    updatedAt: Math.min(updatedAt, now),
    lastTick: goesBack ? now : Math.max(now, lastTick),
    reckonedAt: now,
    early: earlyRanges.slice(-EARLY_MAX),
  };
  const tick = nextInstant(next, next.lastTick);
  if (tick === undefined || (old !== undefined && old <= tick)) return undefined;
  return { ...next, nextTick: tick } as unknown as Schedule;
}

/**
 * Returns the record's `reckonedAt`. compat(data): older records lack the field, so it is estimated
 * as just before the first listed run that was not triggered by hand.
 */
export function reckonedAtOf({ reckonedAt, lastTick, updatedAt, runs }: Change): number {
  if (reckonedAt !== undefined) return reckonedAt;
  const first = runs.find(({ triggered }) => !triggered);
  return lastTick === undefined ? updatedAt : Math.min(lastTick, (first?.tick ?? lastTick + 1) - 1);
}
