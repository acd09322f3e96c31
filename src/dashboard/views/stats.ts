/**
 * The data of the dashboard's charts: counts of attempts, and waiting and running times in seconds,
 * from the statistics that workers write once a minute.
 */
import { MINUTE_MS } from "../../base/time/minute.ts";
import { requireInteger } from "../../base/values/options.ts";
import type { PercentileBounds, StatPoint, StatSeries, WorkDone } from "../../client/contract.ts";
import { readStatisticsStart } from "../../task/read/read-statistics.ts";
import { readTaskStats } from "../../task/read/work-series.ts";
import type { TimeBounds, TimeSummary, WorkSummary } from "../../task/read/work-summary.ts";
import { momentOf, type View } from "./view.ts";

const MINUTES_MAX = 30 * 24 * 60;

/** `GET api/stats?minutes=&queue=&name=` */
export const STATS: View = {
  right: "read",
  read: async (deps) => {
    const { query, store, now } = deps;
    const minutes = requireInteger("minutes", Number(query.get("minutes") ?? 60), 1, MINUTES_MAX);
    const [queue, name] = ["queue", "name"].map((field) => query.get(field) ?? undefined);
    const stats = await readTaskStats(store, now, { since: minutes * MINUTE_MS, queue, name });
    const points = stats.periods.map(
      (each): StatPoint => ({
        at: each.at.toISOString(),
        ...workOf(each),
        meanWait: each.wait && each.wait.meanMs / 1_000,
        meanRun: each.run && each.run.meanMs / 1_000,
      }),
    );
    const releases = stats.releases.map(({ release, at }) => ({ release, at: at.toISOString() }));
    const firstMs = await readStatisticsStart(store, stats.until.getTime());
    const firstAt = firstMs === undefined ? undefined : new Date(firstMs).toISOString();
    const { everyMs } = stats;
    return { points, releases, everyMs, firstAt, ...momentOf(deps) } satisfies StatSeries;
  },
};

/** A summary as it is sent. */
export function workOf({ succeeded, failed, retried, wait, run }: WorkSummary): WorkDone {
  return {
    succeeded,
    failed,
    retried,
    wait: quantiles(wait),
    run: quantiles(run),
    waitBounds: percentileBounds(wait),
    runBounds: percentileBounds(run),
  };
}

/** The bounds of the median and the 95th percentile in seconds. */
export function percentileBounds(times: TimeSummary | undefined): PercentileBounds | undefined {
  const inSeconds = ({ minMs, maxMs }: TimeBounds) => [minMs / 1_000, maxMs / 1_000] as const;
  if (!times?.medianBounds || !times.p95Bounds) return undefined;
  return { median: inSeconds(times.medianBounds), p95: inSeconds(times.p95Bounds) };
}

/** Median and 95th percentile in seconds. */
export function quantiles(times: TimeSummary | undefined): readonly [number, number] | undefined {
  return times && [times.medianMs / 1_000, times.p95Ms / 1_000];
}
