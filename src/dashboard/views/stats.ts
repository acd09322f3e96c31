/** The work done, from the statistics that workers write once a minute. */
import { MINUTE_MS } from "../../base/time/minute.ts";
import { requireInteger } from "../../base/values/options.ts";
import type { KindList, KindRow, StatPoint, StatSeries, WorkDone } from "../../client/contract.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readMinutes } from "../../task/read/read-statistics.ts";
import { readTaskStats } from "../../task/read/work-series.ts";
import { type TimeSummary, WorkCounter, type WorkSummary } from "../../task/read/work-summary.ts";
import { momentOf, type View } from "./view.ts";

const MINUTES_MAX = 30 * 24 * 60;

/** `GET api/stats?minutes=&queue=&name=` */
export const STATS: View = {
  right: "read",
  fresh: 5_000,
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
    return { points, releases, everyMs: stats.everyMs, ...momentOf(deps) } satisfies StatSeries;
  },
};

/** `GET api/kinds` */
export const KINDS: View = {
  right: "read",
  fresh: 5_000,
  read: async (deps) => {
    const { app, store, now } = deps;
    const { kinds: hour } = await readMinutes(store, now - 60 * MINUTE_MS, now);
    const workers = await readWorkers(store);
    const known = workers.flatMap(({ kinds }) => kinds);
    const names = new Set([...hour.map(({ name }) => name), ...known, ...app.registry.names]);
    const rows = [...names].toSorted().map((name): KindRow => {
      const own = hour.filter((kind) => kind.name === name);
      const { summary } = new WorkCounter().add(own);
      return {
        name,
        queues: [...new Set(own.map(({ queue }) => queue))].toSorted(),
        workers: workers.filter(({ kinds }) => kinds.includes(name)).length,
        ...workOf(summary),
        lasted: quantiles(summary.lasted),
      };
    });
    return { rows, ...momentOf(deps) } satisfies KindList;
  },
};

function workOf({ succeeded, failed, retried, wait, run }: WorkSummary): WorkDone {
  return { succeeded, failed, retried, wait: quantiles(wait), run: quantiles(run) };
}

/** Median and 95th percentile in seconds. */
function quantiles(times: TimeSummary | undefined): readonly [number, number] | undefined {
  return times && [times.medianMs / 1_000, times.p95Ms / 1_000];
}
