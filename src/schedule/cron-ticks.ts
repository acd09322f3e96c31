/**
 * Computes when a cron schedule runs next in a time zone, including across daylight saving changes.
 * A *tick* is an instant at which the schedule is due. A wall-clock time is a number too: the
 * instant plus the zone's offset from UTC. A *stretch* is a period with a constant offset.
 *
 * Within a stretch of constant offset, wall-clock times and instants correspond one to one. Special
 * cases exist only at the beginning of a stretch, where the clock was changed:
 *
 * - **put forward**: the wall-clock times between the old and the new time are missing. With
 *   `missing: "shift"`, a run at such a time comes when it would have come without the change,
 *   which is its wall-clock time plus the change; with `"skip"` it does not come. Two runs at one
 *   instant are one run.
 * - **put back**: the wall-clock times between the new and the old time come twice. Only the first
 *   time counts with `repeated: "first"`, and both with `"both"`.
 *
 * A pattern for every hour, or every n hours, follows elapsed time: it has nothing to shift, and
 * runs in both passes.
 */
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import type { CronPattern } from "./cron.ts";
import type { Stretch, Zone } from "./zone.ts";

/** How to treat runs at wall-clock times that a change of the clock removes or repeats. */
export interface DstRecord {
  readonly missing: "shift" | "skip";
  readonly repeated: "first" | "both";
}

/**
 * Returns the first tick after `after`. It searches stretch by stretch, because a candidate that
 * was computed with one stretch's offset is valid only if it lies within that stretch.
 */
export function nextCronTick(
  pattern: CronPattern,
  zone: Zone,
  dst: DstRecord,
  after: number,
): number | undefined {
  for (let from = after + 1; from <= INSTANT_MS_MAX;) {
    const stretch = zone.stretchAt(from);
    const ticks = [
      plainTick(pattern, stretch, dst, from),
      shiftedTick(pattern, stretch, dst, from),
    ];
    const tick = Math.min(...ticks.map((each) => each ?? Number.POSITIVE_INFINITY));
    if (tick < stretch.end) return tick <= INSTANT_MS_MAX ? tick : undefined;
    from = stretch.end;
  }
  return undefined;
}

/** The first tick at or after `from`, by the stretch's own offset. */
function plainTick(pattern: CronPattern, stretch: Stretch, dst: DstRecord, from: number) {
  const { start, offset, before } = stretch;
  const firstPassOnly = dst.repeated === "first" && !pattern.everyHour;
  // `before` is the previous offset, so `start + before` is the wall-clock time at which the clock
  // was changed. If it was put back, starting there skips the second pass of the repeated times.
  const firstWall = firstPassOnly ? Math.max(from + offset, start + before) : from + offset;
  const wall = pattern.atOrAfter(firstWall);
  return wall === undefined ? undefined : wall - offset;
}

/**
 * The first tick at or after `from` whose wall-clock time was skipped when the clock was put
 * forward at the start of the stretch. It is computed with the previous offset, so if the clock
 * jumps from 02:00 to 03:00, a run at 02:30 happens at 03:30.
 */
function shiftedTick(pattern: CronPattern, stretch: Stretch, dst: DstRecord, from: number) {
  const { start, offset, before } = stretch;
  // There is none if the clock was not put forward, or if `from` is past all shifted times.
  if (before >= offset || from >= start + offset - before) return undefined;
  if (dst.missing === "skip" || pattern.everyHour) return undefined;
  const wall = pattern.atOrAfter(Math.max(from, start) + before);
  return wall === undefined || wall >= start + offset ? undefined : wall - before;
}
