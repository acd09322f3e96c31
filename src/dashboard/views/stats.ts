/** The work done, from the statistics that workers write once a minute. */
import { MINUTE_MS, minuteOf } from "../../base/time/minute.ts";
import { requireInteger } from "../../base/values/options.ts";
import type { KindList, KindRow, StatPoint, StatSeries, WorkDone } from "../../client/contract.ts";
import { readEachMinute, readMinutes } from "../../task/read/read-statistics.ts";
import {
  type KindStatistics,
  TIME_BUCKETS_S,
  TimeCounter,
  type TimeCounts,
} from "../../task/records/statistics.ts";
import { momentOf, type View } from "./view.ts";

const MINUTES_MAX = 180;

/** `GET api/stats?minutes=&queue=&name=` */
export const STATS: View = {
  right: "read",
  fresh: 5_000,
  read: async (deps) => {
    const { query, store, now } = deps;
    const minutes = requireInteger("minutes", Number(query.get("minutes") ?? 60), 1, MINUTES_MAX);
    const [queue, name] = [query.get("queue"), query.get("name")];
    const fits = (kind: KindStatistics) =>
      (!queue || kind.queue === queue) && (!name || kind.name === name);
    // The current minute is written after its end.
    const until = minuteOf(now);
    const since = until - minutes * MINUTE_MS;
    const byMinute = await readEachMinute(store, since, until);
    const points = Array.from({ length: minutes }, (_, index): StatPoint => {
      const at = since + index * MINUTE_MS;
      return { at: new Date(at).toISOString(), ...sumOf((byMinute.get(at) ?? []).filter(fits)) };
    });
    return { points, ...momentOf(deps) } satisfies StatSeries;
  },
};

/** `GET api/kinds` */
export const KINDS: View = {
  right: "read",
  fresh: 5_000,
  read: async (deps) => {
    const { app, store, now, past } = deps;
    const { kinds: hour } = await readMinutes(store, now - 60 * MINUTE_MS, now);
    const { items: workers } = await app.workers.list(past);
    const known = workers.flatMap(({ kinds }) => kinds);
    const names = new Set([...hour.map(({ name }) => name), ...known, ...app.registry.names]);
    const rows = [...names].toSorted().map((name): KindRow => {
      const own = hour.filter((kind) => kind.name === name);
      return {
        name,
        queues: [...new Set(own.map(({ queue }) => queue))].toSorted(),
        workers: workers.filter(({ kinds }) => kinds.includes(name)).length,
        ...sumOf(own),
        lasted: quantiles(own.flatMap(({ lasted }) => lasted ?? [])),
      };
    });
    return { rows, ...momentOf(deps) } satisfies KindList;
  },
};

function sumOf(kinds: readonly KindStatistics[]): WorkDone {
  const sum = (of: (kind: KindStatistics) => number | undefined) =>
    kinds.reduce((all, kind) => all + (of(kind) ?? 0), 0);
  return {
    succeeded: sum(({ ended }) => ended.succeeded),
    failed: sum(({ ended }) => ended.failed),
    retried: sum(({ ended }) => (ended.retry ?? 0) + (ended.timeout ?? 0)),
    wait: quantiles(kinds.map(({ waited }) => waited)),
    run: quantiles(kinds.map(({ ran }) => ran)),
  };
}

/** Median and 95th percentile in seconds. */
function quantiles(times: readonly TimeCounts[]): readonly [number, number] | undefined {
  const all = new TimeCounter();
  for (const each of times) all.add(each);
  const total = all.counts.reduce((sum, count) => sum + count, 0);
  return total === 0 ? undefined : [quantileOf(all, total * 0.5), quantileOf(all, total * 0.95)];
}

/**
 * The geometric mean of the bucket's bounds, of which the upper one is at most the longest time.
 * No bucket spans more than a factor of 6, so this is wrong by less than 2.5. The first and the
 * last bucket have one bound only, which is returned.
 */
function quantileOf({ counts, maxMs }: TimeCounter, rank: number): number {
  let before = 0;
  const bucket = counts.findIndex((count) => {
    before += count;
    return before >= rank;
  });
  const [from, bound] = [TIME_BUCKETS_S[bucket - 1], TIME_BUCKETS_S[bucket]];
  if (bound === undefined) return from ?? 0;
  const to = Math.min(bound, maxMs / 1_000);
  return Math.round(Math.sqrt((from ?? to) * to) * 1_000) / 1_000;
}
