/**
 * The dashboard's table of task types (called `kinds` here). Each row has the statistics of the
 * requested period and, for comparison, of the equally long period before it. Statistics are stored
 * per minute for 3 hours, and per hour for 30 days.
 */

import { MINUTE_MS } from "../../base/time/minute.ts";
import type { KindList, KindRow, KindWork } from "../../client/contract.ts";
import type { Store } from "../../store/store.ts";
import {
  HOUR_MS,
  HOURS_KEPT_MS,
  hourStatRange,
  MINUTES_KEPT_MS,
  minuteStatRange,
  timeOfStatKey,
} from "../../task/keys/stat-keys.ts";
import { type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { readMinutes } from "../../task/read/read-statistics.ts";
import { hoursBetween } from "../../task/read/work-series.ts";
import { WorkCounter } from "../../task/read/work-summary.ts";
import {
  hasOnlyRoutineFailures,
  type KindStatistics,
  Statistics,
} from "../../task/records/statistics.ts";
import { rangeIn, resolveRange } from "../time-range.ts";
import { percentileBounds, quantiles, workOf } from "./stats.ts";
import { asSent, momentOf, type View, type ViewDeps } from "./view.ts";

/** `GET api/kinds?since=&until=` */
export const KINDS: View = {
  right: "read",
  read: async (deps) => {
    const { store, now } = deps;
    const { from, to, unitMs } = periodOf(deps);
    const previousFrom = from - (to - from);
    const current = await readStatistics(deps, from, to, unitMs);
    const previous = await readStatistics(deps, previousFrom, from, unitMs);
    const workers = await readWorkers(store);
    const types = await deps.app.types.list(deps.past);
    const pauses = new Map(types.flatMap(({ name, paused }) => (paused ? [[name, paused]] : [])));
    const rows = namesOf(deps, [...current, ...previous], workers, [...pauses.keys()]).map(
      (name): KindRow => {
        const currentOfType = current.filter((each) => each.name === name);
        const previousOfType = previous.filter((each) => each.name === name);
        return {
          name,
          queues: [...new Set(currentOfType.map(({ queue }) => queue))].toSorted(),
          workers: workers.filter(({ kinds: typeNames }) => typeNames.includes(name)).length,
          paused: asSent(pauses.get(name)),
          ...summaryOf(currentOfType),
          ...(hasOnlyRoutineFailures(currentOfType) && { routine: true }),
          before: previousOfType.length > 0 ? summaryOf(previousOfType) : undefined,
        };
      },
    );
    const oldest = await oldestRecordAt(store, now);
    const period = {
      since: timeText(from),
      until: timeText(to),
      beforeSince: timeText(previousFrom),
      recordedSince: oldest === undefined ? undefined : timeText(oldest),
    };
    return { rows, period, ...momentOf(deps) } satisfies KindList;
  },
};

/** The task types that are known now, or have run in the last hour. */
export async function readKindNames(deps: ViewDeps): Promise<string[]> {
  const { kinds: statistics } = await readMinutes(deps.store, deps.now - HOUR_MS, deps.now);
  return namesOf(deps, statistics, await readWorkers(deps.store));
}

function namesOf(
  { app }: ViewDeps,
  statistics: readonly KindStatistics[],
  workers: readonly LiveWorker[],
  paused: readonly string[] = [],
): string[] {
  const thatRan = statistics.map(({ name }) => name);
  const ofWorkers = workers.flatMap(({ kinds: typeNames }) => typeNames);
  return [...new Set([...thatRan, ...ofWorkers, ...paused, ...app.registry.names])].sort();
}

/**
 * The period to show, by default the last hour. It is in whole minutes if those are still stored
 * for both this period and the one before it, and otherwise in whole hours. At 12:10:30, for
 * example, `since=1h` becomes 11:11 to 12:11, and `since=6h` becomes 06:00 to 13:00.
 */
function periodOf({ query, now }: ViewDeps) {
  const { since, until } = rangeIn(query);
  const { sinceMs, untilMs } = resolveRange(
    since || until ? { since, until } : { since: "1h" },
    now,
  );
  const end = Math.max(0, Math.min(untilMs, now));
  // With only `until`, the period begins with the oldest statistics.
  const start = Math.min(end, until && !since ? now - HOURS_KEPT_MS : sinceMs);
  const previousStart = start - (end - start);
  const unitMs = previousStart >= now - MINUTES_KEPT_MS ? MINUTE_MS : HOUR_MS;
  // A range of minutes that ends now keeps its length. Any other is widened to whole units.
  const keepsLength = unitMs === MINUTE_MS && !until;
  const startInUnits = Math.max(0, start) / unitMs;
  const from = (keepsLength ? Math.ceil(startInUnits) : Math.floor(startInUnits)) * unitMs;
  return { from, to: Math.ceil(end / unitMs) * unitMs, unitMs };
}

async function readStatistics(
  { store, now }: ViewDeps,
  from: number,
  to: number,
  unitMs: number,
): Promise<readonly KindStatistics[]> {
  // Do not go through hours whose statistics have expired, but allow one hour of margin.
  const oldestHour = (Math.floor((now - HOURS_KEPT_MS) / HOUR_MS) - 1) * HOUR_MS;
  const start = Math.max(from, oldestHour);
  if (start >= to) return [];
  if (unitMs === MINUTE_MS) return (await readMinutes(store, from, to)).kinds;
  const statistics = new Statistics();
  for await (const [, record] of hoursBetween(store, start, to, now)) statistics.add(record);
  return statistics.kinds;
}

async function oldestRecordAt(store: Store, now: number): Promise<number | undefined> {
  const times: number[] = [];
  for (const range of [hourStatRange(0, now), minuteStatRange(0, now)]) {
    const { entries } = await store.range(range, { limit: 1, keysOnly: true });
    times.push(...entries.map(({ key }) => timeOfStatKey(key)).filter(Number.isFinite));
  }
  return times.length > 0 ? Math.min(...times) : undefined;
}

/** `wait` and `run` are times of attempts. `lasted` is a workflow's time from enqueue to end. */
function summaryOf(statistics: readonly KindStatistics[]): KindWork {
  const { summary } = new WorkCounter().add(statistics);
  const { wait, run, lasted } = summary;
  return {
    ...workOf(summary),
    lasted: quantiles(lasted),
    lastedBounds: percentileBounds(lasted),
    meanWait: wait && wait.meanMs / 1_000,
    meanRun: run && run.meanMs / 1_000,
    meanLasted: lasted && lasted.meanMs / 1_000,
  };
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}
