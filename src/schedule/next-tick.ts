/**
 * Computes a schedule's `nextTick` when it is created, changed or resumed, and repairs the record
 * after a clock was wrong.
 *
 * `lastTick` says up to when all ticks were handled, so a clock that goes back repeats nothing.
 * `reckonedAt` says when `nextTick` was last computed from the clock, and not from the previous
 * tick. So the ticks between those two times were handled one by one.
 *
 * Suppose that a clock jumps from 12:00 to 13:00 for five minutes. The Beat skips the missed hour
 * (`reckonedAt` is about 13:00) and runs the ticks up to 13:05 (`lastTick`). The schedule would now
 * be silent until the real 13:05. Resuming it or changing its timing at 12:10 repairs that
 * (`setBack`): both fields become 12:10, and `early` gets the range from 13:00 to 13:05, whose
 * ticks are passed over when their real time comes.
 *
 * The Beat never repairs, because correct records look the same to a Beat whose clock is behind.
 */
import { CLOCKS_APART_MS } from "../base/time/clock.ts";
import type { ScheduleRecord } from "./schedule-record.ts";
import { nextTick } from "./timing.ts";

/** Most ranges of early ticks that are remembered. */
const EARLY_MAX = 10;

type Change = Omit<ScheduleRecord, "nonce">;
type WithTiming = Pick<ScheduleRecord, "definition"> & {
  readonly early?: ScheduleRecord["early"] | undefined;
};

/** The first tick after `after` that was not handled early. */
export function nextUnhandledTick(
  { definition, early = [] }: WithTiming,
  after: number,
): number | undefined {
  for (let last = after; ;) {
    const tick = nextTick(definition.rhythm, last);
    const handled = early.find(([from, to]) => tick !== undefined && from <= tick && tick <= to);
    if (!handled) return tick;
    last = handled[1];
  }
}

/**
 * The record after the run of `tick` was created out of turn. `lastTick` stays, or else a new
 * timing would be silent until that tick. Instead the tick enters `early`.
 */
export function withoutTick(record: ScheduleRecord, tick: number, now: number): ScheduleRecord {
  const { nextTick: _done, buffered, early = [], ...rest } = record;
  if (buffered.includes(tick)) {
    return { ...record, buffered: buffered.filter((each) => each !== tick) };
  }
  const next = nextUnhandledTick(record, Math.max(tick, now));
  return {
    ...rest,
    buffered,
    early: [...early, [tick, tick] as const].slice(-EARLY_MAX),
    ...(next !== undefined && { nextTick: next }),
  };
}

/** The ticks after `now` that {@link withoutTick} has used up. */
export function promotedTicks({ early = [] }: ScheduleRecord, now: number): number[] {
  return early.filter(([from, to]) => from === to && from > now).map(([tick]) => tick);
}

/** Undoes {@link withoutTick} for these ticks, whose tasks are gone. */
export function withTicks(record: ScheduleRecord, ticks: readonly number[], now: number): Change {
  const early = (record.early ?? []).filter(([from, to]) => from !== to || !ticks.includes(from));
  const runs = record.runs.filter(({ tick, triggered }) => triggered || !ticks.includes(tick));
  const first = nextUnhandledTick({ ...record, early }, Math.max(now, record.lastTick ?? 0));
  const next = Math.min(record.nextTick ?? Infinity, first ?? Infinity);
  return { ...record, early, runs, ...(Number.isFinite(next) && { nextTick: next }) };
}

/** Computes the next tick again, from `now` or from the last handled one, if that is later. */
export function withNextTick<Schedule extends Change>(record: Schedule, now: number): Schedule {
  const { nextTick: _old, early = [], ...rest } = setBack(record, now) ?? record;
  const { lastTick = 0 } = rest;
  const computedAt = computedAtOf(record);
  // `reckonedAt` is overwritten below, so keep the range of the ticks that were handled since then.
  // A later `setBack` needs it if this process's clock is ahead.
  const handled = lastTick > computedAt ? [...early, [computedAt + 1, lastTick] as const] : early;
  const next = {
    ...rest,
    reckonedAt: now,
    ...(handled.length === 0 ? {} : { early: handled.slice(-EARLY_MAX) }),
  };
  const tick = nextUnhandledTick(next, Math.max(now, lastTick));
  return { ...next, ...(tick === undefined ? {} : { nextTick: tick }) } as unknown as Schedule;
}

/**
 * Corrects a record whose next tick was put off by a clock that was ahead; `undefined` if the
 * next tick is right.
 */
export function setBack<Schedule extends Change>(
  record: Schedule,
  now: number,
): Schedule | undefined {
  const { nextTick: old, ...rest } = record;
  const { lastTick = 0, updatedAt, early = [] } = rest;
  const computedAt = computedAtOf(record);
  // Further in the future than healthy clocks can differ.
  const isAhead = (time: number) => time > now + CLOCKS_APART_MS;
  if (![lastTick, updatedAt, computedAt].some(isAhead)) return undefined;
  // Only this proves that ticks were skipped by a wrong clock. An `updatedAt` ahead does not.
  const clockHadJumped = isAhead(computedAt);
  const earlyRanges = early.filter(([, to]) => to > now);
  if (clockHadJumped && lastTick > computedAt) earlyRanges.push([computedAt + 1, lastTick]);
  const goesBack = clockHadJumped && isAhead(lastTick);
  const next = {
    ...rest,
    updatedAt: Math.min(updatedAt, now),
    lastTick: goesBack ? now : Math.max(now, lastTick),
    reckonedAt: now,
    early: earlyRanges.slice(-EARLY_MAX),
  };
  const tick = nextUnhandledTick(next, next.lastTick);
  if (tick === undefined || (old !== undefined && old <= tick)) return undefined;
  return { ...next, nextTick: tick } as unknown as Schedule;
}

/**
 * Returns the record's `reckonedAt`. compat(data): older records lack the field, so it is estimated
 * as just before the first listed run that was not triggered by hand.
 */
export function computedAtOf({ reckonedAt, lastTick, updatedAt, runs }: Change): number {
  if (reckonedAt !== undefined) return reckonedAt;
  const first = runs.find(({ triggered }) => !triggered);
  return lastTick === undefined ? updatedAt : Math.min(lastTick, (first?.tick ?? lastTick + 1) - 1);
}
