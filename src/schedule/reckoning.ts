/**
 * Computes the next instant of a schedule, also after a clock was ahead.
 *
 * A record tells up to which instant all were handled, so a clock that goes back repeats nothing.
 * But a clock that was an hour ahead for a moment skips the instants of that hour, and its record
 * would keep the schedule silent until then. So a record also tells when the next instant was last
 * computed from the time, and not from the instant before it (`reckonedAt`). If that time is in the
 * future, the instants up to it were not handled, and resuming or changing the schedule sets it
 * back. The Beat never does: to a Beat whose own clock is behind, correct records look the same.
 *
 * Instants that the clock handled early while it was ahead are remembered, and skipped when their
 * time comes. So none of them creates a second task.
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
export function withNextTick<Some extends Change>(record: Some, now: number): Some {
  const { nextTick: _old, early = [], ...rest } = setBack(record, now) ?? record;
  const { lastTick = 0 } = rest;
  const from = reckonedAtOf(record);
  // If the clock goes back behind `now`, only this tells that these instants were handled.
  const handled = lastTick > from ? [...early, [from + 1, lastTick] as const] : early;
  const next = {
    ...rest,
    reckonedAt: now,
    ...(handled.length === 0 ? {} : { early: handled.slice(-EARLY_MAX) }),
  };
  const tick = nextInstant(next, Math.max(now, lastTick));
  return { ...next, ...(tick === undefined ? {} : { nextTick: tick }) } as unknown as Some;
}

/** Whether the record has a time in the future, so that {@link setBack} must check it. */
function isAhead(record: Change, now: number): boolean {
  const { lastTick = 0, updatedAt } = record;
  return Math.max(lastTick, updatedAt, reckonedAtOf(record)) > now + CLOCKS_APART_MS;
}

/**
 * Corrects a record whose next instant was put off by a clock that was ahead; `undefined` if the
 * next instant is right.
 */
export function setBack<Some extends Change>(record: Some, now: number): Some | undefined {
  if (!isAhead(record, now)) return undefined;
  const { nextTick: old, ...rest } = record;
  const { lastTick = 0, updatedAt, early = [] } = rest;
  const reckonedAt = reckonedAtOf(record);
  const leapt = reckonedAt > now + CLOCKS_APART_MS;
  const stretches = early.filter(([, to]) => to > now);
  if (leapt && lastTick > reckonedAt) stretches.push([reckonedAt + 1, lastTick]);
  // A change in the future does not show that the instants before it were handled by a wrong clock.
  const goesBack = leapt && lastTick > now + CLOCKS_APART_MS;
  const next = {
    ...rest,
    updatedAt: Math.min(updatedAt, now),
    lastTick: goesBack ? now : Math.max(now, lastTick),
    reckonedAt: now,
    early: stretches.slice(-EARLY_MAX),
  };
  const tick = nextInstant(next, next.lastTick);
  if (tick === undefined || (old !== undefined && old <= tick)) return undefined;
  return { ...next, nextTick: tick } as unknown as Some;
}

/** `reckonedAt`. compat(data): for older records it is estimated from the runs that they list. */
export function reckonedAtOf({ reckonedAt, lastTick, updatedAt, runs }: Change): number {
  if (reckonedAt !== undefined) return reckonedAt;
  const first = runs.find(({ triggered }) => !triggered);
  return lastTick === undefined ? updatedAt : Math.min(lastTick, (first?.tick ?? lastTick + 1) - 1);
}
