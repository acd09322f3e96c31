/**
 * Decides what the Beat does next with a schedule. This is a pure function of the schedule's
 * record, the states of its last runs and the time. The Beat commits the step, and asks again until
 * none is left.
 *
 * A tick is a time at which the schedule is due, and a run is the task that is created for that
 * tick. Normally the step creates the run of the due tick and advances `nextTick`. A tick that is
 * too late is skipped as missed, according to `catchUp`. If an earlier run has not ended, `overlap`
 * decides whether the tick runs anyway, is skipped, or is buffered to run after that end.
 */
import { computedAtOf, nextUnhandledTick } from "./next-tick.ts";
import { ON_TIME_MS, tickId, withRun } from "./run-part.ts";
import { type RunNow, runRecord } from "./runs.ts";
import {
  BUFFERED_MAX,
  claimOfRuns,
  type Overlap,
  type RunRecord,
  type ScheduleRecord,
  type SkipReason,
} from "./schedule-record.ts";
import { lastTickUpTo, ticksFrom } from "./timing.ts";

/** Most missed runs that are counted in one step. */
const MISSED_COUNTED_MAX = 1_000;

/** `"run"` creates a task, and `"advance"` only updates the record. `next` is the new record. */
export type ScheduleStep =
  | { readonly kind: "run"; readonly next: ScheduleRecord; readonly run: RunRecord }
  | {
      readonly kind: "advance";
      readonly next: ScheduleRecord;
      /** Ticks that create no task. */
      readonly skipped: readonly number[];
      readonly why: SkipReason;
    };

/** Whether a tick is due. For runs that wait for an earlier one, see {@link hasBuffered}. */
export function isDue(record: ScheduleRecord, now: number): boolean {
  return !record.paused && record.nextTick !== undefined && record.nextTick <= now;
}

/** Whether runs wait for earlier ones to end. */
export function hasBuffered(record: ScheduleRecord): boolean {
  return !record.paused && record.buffered.length > 0;
}

/**
 * Returns the unfinished runs that block a new one. Two kinds do not block. One is a run that is
 * still scheduled for a tick after `lastTick`, which a clock that was ahead has created. The other
 * is an orphan: a waiting run of a former task type that no worker has, which may wait forever.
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
  const isUnblocked = runsInTheWay(record, runs).length === 0;
  if (first !== undefined && isUnblocked) {
    return runStep(name, { ...refreshed, buffered: others }, first);
  }
  const tick = record.nextTick;
  if (tick === undefined || tick > now) return undefined;
  const from = catchUpCutoff(record, tick, now);
  if (tick < from) return skipMissed(refreshed, tick, from);
  const after = advanced(refreshed, tick);
  return isUnblocked ? runStep(name, after, tick) : overlapStep(after, tick, now);
}

/** The cutoff set by `catchUp`: ticks from this time on still run, and earlier ones are missed. */
function catchUpCutoff({ definition }: ScheduleRecord, tick: number, now: number): number {
  const onTime = now - ON_TIME_MS;
  const { catchUp, rhythm: timing } = definition;
  if (tick >= onTime || catchUp === "none") return onTime;
  if (catchUp === "last") return Math.min(onTime, lastTickUpTo(timing, tick, now));
  return Math.min(onTime, now - catchUp);
}

/** Skips all ticks from `tick` until just before `from`. */
function skipMissed(record: ScheduleRecord, tick: number, from: number): ScheduleStep {
  const skipped = ticksFrom(record.definition.rhythm, tick, from, MISSED_COUNTED_MAX);
  const after = { ...advanced(record, from - 1), reckonedAt: from - 1 };
  return skip(after, skipped, "missed");
}

/** The policy for a tick. By default, the missed ticks of a `catchUp` by time run in turn. */
function overlapOf({ definition }: ScheduleRecord, tick: number, now: number): Overlap {
  const { overlap, skipGiven, catchUp } = definition;
  const isCaughtUp = typeof catchUp === "number" && tick < now - ON_TIME_MS;
  return isCaughtUp && overlap === "skip" && !skipGiven ? "bufferAll" : overlap;
}

/** Applies the `overlap` policy to a tick that is due while an earlier run has not ended. */
function overlapStep(record: ScheduleRecord, tick: number, now: number): ScheduleStep {
  const { buffered } = record;
  switch (overlapOf(record, tick, now)) {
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

/** Sets the buffered ticks. The ticks in `replaced` leave the buffer, and count as skipped. */
function buffer(
  record: ScheduleRecord,
  buffered: readonly number[],
  replaced: readonly number[] = [],
): ScheduleStep {
  return skip({ ...record, buffered }, replaced, "replaced");
}

/** Counts ticks that create no task, and records why. */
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
  // `skips` describes the current streak of skipped ticks. The streak continues if no run was
  // created since the last skip, which shows in an unchanged `fired` count.
  const { since = first, count = 0 } = before?.fired === fired ? before : {};
  const skips = { why, since, last, count: count + skipped.length, fired };
  const next = { ...record, skips, skipped: record.skipped + skipped.length };
  return { kind: "advance", next, skipped, why };
}

/**
 * Turns a `"run"` step into a skip, because another task holds the run's `unique`, `throttle` or
 * `debounce` key. The first argument is the record from before the step.
 */
export function skipForTakenKey(
  { runs, fired, skipped }: ScheduleRecord,
  { next, run }: ScheduleStep & { kind: "run" },
): ScheduleStep & { kind: "advance" } {
  const why = claimOfRuns(next.definition)?.kind ?? "unique";
  return skip({ ...next, runs, fired, skipped }, [run.tick], why);
}

function runStep(name: string, record: ScheduleRecord, tick: number): ScheduleStep {
  const run = { tick, id: tickId(name, tick) };
  return { kind: "run", next: withRun(record, run), run };
}

/** The record after every tick up to `tick` was handled. */
function advanced({ nextTick: _done, ...record }: ScheduleRecord, tick: number): ScheduleRecord {
  const next = nextUnhandledTick(record, tick);
  return {
    ...record,
    reckonedAt: computedAtOf(record),
    lastTick: tick,
    ...(next === undefined ? undefined : { nextTick: next }),
  };
}
