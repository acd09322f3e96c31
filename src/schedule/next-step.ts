/**
 * Decides the next step of a schedule: a pure function of its record, the states of its last runs
 * and the time. The ticker takes steps until there is none left.
 */
import { nextInstant, reckonedAtOf } from "./reckoning.ts";
import { lastTickUpTo, ticksFrom } from "./rhythm.ts";
import { tickId, withRun } from "./run-part.ts";
import { type RunNow, runRecord } from "./runs.ts";
import {
  BUFFERED_MAX,
  claimOfRuns,
  type RunRecord,
  type ScheduleRecord,
  type SkipReason,
} from "./schedule-record.ts";

/** Largest delay that does not count as missed; long enough for another Beat to take over. */
const ON_TIME_MS = 10_000;

/** Most missed runs that are counted in one step. */
const MISSED_COUNTED_MAX = 1_000;

/** One step; `next` is the record after it. */
export type ScheduleStep =
  | { readonly kind: "run"; readonly next: ScheduleRecord; readonly run: RunRecord }
  | {
      readonly kind: "advance";
      readonly next: ScheduleRecord;
      /** Instants that create no task. */
      readonly skipped: readonly number[];
      readonly why: SkipReason;
    };

/** Whether an instant is due. For runs that wait for an earlier one, see {@link hasBuffered}. */
export function isDue(record: ScheduleRecord, now: number): boolean {
  return !record.paused && record.nextTick !== undefined && record.nextTick <= now;
}

/** Whether runs wait for earlier ones to end. */
export function hasBuffered(record: ScheduleRecord): boolean {
  return !record.paused && record.buffered.length > 0;
}

/**
 * The runs that must end before a new one starts. If the schedule was set back after a clock that
 * was ahead, the runs of that clock's instants do not count while they are scheduled.
 * Nor does an orphan, which may wait forever.
 */
export function runsInTheWay(record: ScheduleRecord, runs: readonly RunNow[]): readonly RunNow[] {
  if (record.definition.overlap === "allow") return [];
  const isLater = ({ state, tick, triggered }: RunNow) =>
    state === "scheduled" && !triggered && tick > (record.lastTick ?? tick);
  return runs.filter((run) => run.end === undefined && !run.isOrphan && !isLater(run));
}

/** The next step, or `undefined` when there is nothing to do at `now`. */
export function nextStep(
  name: string,
  record: ScheduleRecord,
  runs: readonly RunNow[],
  now: number,
): ScheduleStep | undefined {
  if (record.paused) return undefined;
  const refreshed = { ...record, runs: runs.map(runRecord) };
  const [first, ...others] = record.buffered;
  const free = runsInTheWay(record, runs).length === 0;
  if (first !== undefined && free) {
    return runOf(name, { ...refreshed, buffered: others }, first);
  }
  const tick = record.nextTick;
  if (tick === undefined || tick > now) return undefined;
  const from = caughtUpFrom(record, tick, now);
  if (tick < from) return skipMissed(refreshed, tick, from);
  const after = advanced(refreshed, tick);
  return free ? runOf(name, after, tick) : overlapped(after, tick);
}

/** Instants from this time on still run at `now`; earlier ones are skipped as missed. */
function caughtUpFrom({ definition }: ScheduleRecord, tick: number, now: number): number {
  const onTime = now - ON_TIME_MS;
  const { catchUp, rhythm } = definition;
  if (tick >= onTime || catchUp === "none") return onTime;
  if (catchUp === "last") return Math.min(onTime, lastTickUpTo(rhythm, tick, now));
  return Math.min(onTime, now - catchUp);
}

function skipMissed(record: ScheduleRecord, tick: number, from: number): ScheduleStep {
  const skipped = ticksFrom(record.definition.rhythm, tick, from, MISSED_COUNTED_MAX);
  const after = { ...advanced(record, from - 1), reckonedAt: from - 1 };
  return skip(after, skipped, "missed");
}

function overlapped(record: ScheduleRecord, tick: number): ScheduleStep {
  const { buffered } = record;
  switch (record.definition.overlap) {
    case "bufferOne":
      return buffered.length === 0 ? buffer(record, [tick]) : skip(record, [tick], "overlap");
    case "bufferAll":
      if (buffered.length >= BUFFERED_MAX) return skip(record, [tick], "buffer-full");
      return buffer(record, [...buffered, tick]);
    case "cancelOther":
      return buffer(record, [tick], buffered);
    default:
      return skip(record, [tick], "overlap");
  }
}

function buffer(
  record: ScheduleRecord,
  buffered: readonly number[],
  replaced: readonly number[] = [],
): ScheduleStep {
  return skip({ ...record, buffered }, replaced, "replaced");
}

/** Counts instants that create no task, and records why. */
function skip(
  record: ScheduleRecord,
  skipped: readonly number[],
  why: SkipReason,
): ScheduleStep & { kind: "advance" } {
  const { skips: before, fired } = record;
  const [first, last] = [skipped[0], skipped.at(-1)];
  if (first === undefined || last === undefined) {
    return { kind: "advance", next: record, skipped, why };
  }
  const { since = first, count = 0 } = before?.fired === fired ? before : {};
  const skips = { why, since, last, count: count + skipped.length, fired };
  const next = { ...record, skips, skipped: record.skipped + skipped.length };
  return { kind: "advance", next, skipped, why };
}

/** Skips a run because another task holds its `unique`, `throttle` or `debounce` key. */
export function leftOut(
  { runs, fired, skipped }: ScheduleRecord,
  { next, run }: ScheduleStep & { kind: "run" },
): ScheduleStep & { kind: "advance" } {
  const why = claimOfRuns(next.definition)?.kind ?? "unique";
  return skip({ ...next, runs, fired, skipped }, [run.tick], why);
}

function runOf(name: string, record: ScheduleRecord, tick: number): ScheduleStep {
  const run = { tick, id: tickId(name, tick) };
  return { kind: "run", next: withRun(record, run), run };
}

/** The record after every instant up to `tick` was handled. */
function advanced({ nextTick: _done, ...record }: ScheduleRecord, tick: number): ScheduleRecord {
  const next = nextInstant(record, tick);
  return {
    ...record,
    reckonedAt: reckonedAtOf(record),
    lastTick: tick,
    ...(next === undefined ? undefined : { nextTick: next }),
  };
}
