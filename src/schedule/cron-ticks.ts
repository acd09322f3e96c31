/**
 * Maps the wall-clock times of a cron pattern to instants in a time zone.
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

/** The first instant after `after` at which the pattern runs. */
export function nextCronTick(
  pattern: CronPattern,
  zone: Zone,
  dst: DstRecord,
  after: number,
): number | undefined {
  for (let from = after + 1; from <= INSTANT_MS_MAX; ) {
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

function plainTick(pattern: CronPattern, stretch: Stretch, dst: DstRecord, from: number) {
  const { start, offset, before } = stretch;
  const once = dst.repeated === "first" && !pattern.everyHour;
  const firstWall = once ? Math.max(from + offset, start + before) : from + offset;
  const wall = pattern.atOrAfter(firstWall);
  return wall === undefined ? undefined : wall - offset;
}

function shiftedTick(pattern: CronPattern, stretch: Stretch, dst: DstRecord, from: number) {
  const { start, offset, before } = stretch;
  if (before >= offset || from >= start + offset - before) return undefined;
  if (dst.missing === "skip" || pattern.everyHour) return undefined;
  const wall = pattern.atOrAfter(Math.max(from, start) + before);
  return wall === undefined || wall >= start + offset ? undefined : wall - before;
}
