/** Which points of the statistics the charts show, and how much time each stands for. */
import type { StatPoint, StatSeries } from "../src/client/index.ts";

const MINUTE_MS = 60_000;
/** A line needs two. */
const POINTS_MIN = 2;
/** The longest span that the server has by the minute. */
const FINE_MINUTES_MAX = 180;

/** The span to ask for instead, if a series is by the hour although all its data is recent. */
export function finerMinutes({ everyMs, firstAt = "", now }: StatSeries): number | undefined {
  const isYoung = Date.parse(now) - Date.parse(firstAt) < FINE_MINUTES_MAX * MINUTE_MS;
  return isYoung && everyMs !== MINUTE_MS ? FINE_MINUTES_MAX : undefined;
}

/** Leaves out the time before the store's first statistics. Later idle time stays visible. */
export function plottedPoints({
  points,
  everyMs = MINUTE_MS,
  firstAt = "",
}: StatSeries): readonly StatPoint[] {
  const before = points.filter(({ at }) => Date.parse(at) + everyMs <= Date.parse(firstAt));
  return points.slice(Math.max(0, Math.min(before.length, points.length - POINTS_MIN)));
}

/** The whole minutes that a point covers, so that the first and the current hour show no drop. */
export function minutesIn(
  { at }: StatPoint,
  { everyMs = MINUTE_MS, firstAt = at, now }: StatSeries,
): number {
  const from = Math.max(Date.parse(at), Date.parse(firstAt));
  const to = Math.min(Date.parse(at) + everyMs, Date.parse(now));
  return Math.max(1, Math.floor((to - from) / MINUTE_MS));
}
