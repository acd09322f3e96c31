/**
 * Reads statistics of ended attempts as a time series, for {@link TaskStats}.
 *
 * A worker's record of a minute is kept for 3 hours. The Beat adds these up to one record per hour,
 * which is kept for 30 days. A series whose periods are whole hours reads the hourly records, and
 * any other reads those of the minutes.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import type { Instant } from "../../base/time/date.ts";
import { type Duration, durationMs, durationText } from "../../base/time/duration.ts";
import { MINUTE_MS, minuteOf } from "../../base/time/minute.ts";
import { momentMs } from "../../base/time/moment.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import {
  HOUR_MS,
  HOURS_KEPT_MS,
  hourStatRange,
  MINUTES_KEPT_MS,
  minuteStatRange,
  timeOfStatKey,
} from "../keys/stat-keys.ts";
import type { StatisticsRecord } from "../records/statistics.ts";
import { statisticsIn } from "./read-statistics.ts";
import { readReleases } from "./releases.ts";
import { WorkCounter, type WorkSummary } from "./work-summary.ts";

/** Selects statistics. */
export interface TaskStatsOptions {
  /** A time or an age, at most 30 days ago. Default: an hour before `until`. */
  readonly since?: Instant | Duration | undefined;
  /** Default: now. */
  readonly until?: Instant | Duration | undefined;
  /** The length of each period. Default: a minute within the last 3 hours, otherwise an hour. */
  readonly every?: Duration | undefined;
  readonly queue?: string | undefined;
  readonly name?: string | undefined;
}

/** The work done in the period that starts at `at`. */
export interface WorkPeriod extends WorkSummary {
  readonly at: Date;
}

/** The work done in consecutive periods, oldest first. */
export interface TaskStats {
  readonly everyMs: number;
  /** The end of the last period, which may be shorter than the others. */
  readonly until: Date;
  readonly periods: readonly WorkPeriod[];
  readonly total: WorkSummary;
  /** When the first worker of each release started, in any queue. */
  readonly releases: readonly { readonly release: string; readonly at: Date }[];
}

/** Reads at most 30 days of hourly records and 4 hours of the workers' own. */
export async function readTaskStats(
  store: Store,
  now: number,
  options: TaskStatsOptions,
): Promise<TaskStats> {
  const { queue, name } = options;
  const { from, to, end, everyMs } = rangeOf(options, now);
  const total = new WorkCounter();
  const periods = Array.from({ length: Math.ceil((to - from) / everyMs) }, () => new WorkCounter());
  const records =
    everyMs % HOUR_MS === 0
      ? hoursBetween(store, from, to, now)
      : statisticsIn(store, minuteStatRange(from, to));
  for await (const [key, { kinds }] of records) {
    const selected = kinds.filter(
      (kind) => (!queue || kind.queue === queue) && (!name || kind.name === name),
    );
    periods[Math.floor((timeOfStatKey(key) - from) / everyMs)]?.add(selected);
    total.add(selected);
  }
  const releases = (await readReleases(store, from)).filter(({ at }) => at < Math.max(to, end));
  return {
    everyMs,
    until: new Date(to),
    periods: periods.map(({ summary }, n) => ({ at: new Date(from + n * everyMs), ...summary })),
    total: total.summary,
    releases: releases.map(({ release, at }) => ({ release, at: new Date(at) })),
  };
}

/**
 * Validates the options, and widens the range to whole minutes or hours (`from`, `to`). `end` is
 * the end as it was asked for. The current minute is left out, because its record is written only
 * after its end.
 */
function rangeOf({ since, until, every }: TaskStatsOptions, now: number) {
  const end = until === undefined ? now : Math.min(now, momentMs("until", until, now));
  const start = since === undefined ? end - HOUR_MS : momentMs("since", since, now);
  if (start < now - HOURS_KEPT_MS - HOUR_MS) {
    throw new InvalidOptionsError(
      `${since === undefined ? "until" : "since"} must be at most 30d ago, because older ` +
        `statistics are not kept; got ${shown(since ?? until)}.`,
    );
  }
  if (start >= end) {
    const later = until === undefined ? "now" : `until (${shown(until)})`;
    throw new InvalidOptionsError(`since must be earlier than ${later}; got ${shown(since)}.`);
  }
  const finest = start < minuteOf(now - MINUTES_KEPT_MS) ? HOUR_MS : MINUTE_MS;
  const everyMs = durationMs("every", every ?? finest, MINUTE_MS, HOURS_KEPT_MS);
  if (everyMs % finest !== 0) {
    throw new InvalidOptionsError(
      `every must be a multiple of ${durationText(finest)}; got ${shown(every)}. ` +
        "Statistics are kept by the minute for 3 hours, and then by the hour.",
    );
  }
  const unit = everyMs % HOUR_MS === 0 ? HOUR_MS : MINUTE_MS;
  const to = Math.min(Math.ceil(end / unit) * unit, minuteOf(now));
  return { from: Math.floor(start / unit) * unit, to, end, everyMs };
}

/** The record of each hour, or its minutes if the Beat has not added them up yet. */
export async function* hoursBetween(
  store: Store,
  from: number,
  to: number,
  now: number,
): AsyncGenerator<readonly [string, StatisticsRecord], void> {
  const summed = new Set<number>();
  for await (const each of statisticsIn(store, hourStatRange(from, to))) {
    summed.add(timeOfStatKey(each[0]));
    yield each;
  }
  for (let hour = from; hour < to; hour += HOUR_MS) {
    if (summed.has(hour) || hour + HOUR_MS <= now - MINUTES_KEPT_MS) continue;
    yield* statisticsIn(store, minuteStatRange(hour, Math.min(to, hour + HOUR_MS)));
  }
}
