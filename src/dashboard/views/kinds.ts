/**
 * The dashboard's table of task types (called `kinds` here). Each row has the statistics of the
 * requested period and, for comparison, of the equally long period before it. Statistics are stored
 * per minute for the recent past, and per hour for longer.
 *
 * A `View` is one read-only route of the dashboard: `right` is the permission that it needs,
 * `fresh` is how many milliseconds its response may be cached, and `momentOf` adds the revision and
 * time of the data.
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
import { type KindStatistics, Statistics } from "../../task/records/statistics.ts";
import { rangeIn, resolveRange } from "../time-range.ts";
import { quantiles, workOf } from "./stats.ts";
import { momentOf, type View, type ViewDeps } from "./view.ts";

/** `GET api/kinds?since=&until=` */
export const KINDS: View = {
  right: "read",
  fresh: 5_000,
  read: async (deps) => {
    const { store, now } = deps;
    const { from, to, unitMs } = periodOf(deps);
    const earlier = from - (to - from);
    const present = await readWork(deps, from, to, unitMs);
    const before = await readWork(deps, earlier, from, unitMs);
    const workers = await readWorkers(store);
    const rows = namesOf(deps, [...present, ...before], workers).map((name): KindRow => {
      const own = present.filter((kind) => kind.name === name);
      const ownBefore = before.filter((kind) => kind.name === name);
      return {
        name,
        queues: [...new Set(own.map(({ queue }) => queue))].toSorted(),
        workers: workers.filter(({ kinds }) => kinds.includes(name)).length,
        ...summaryOf(own),
        before: ownBefore.length > 0 ? summaryOf(ownBefore) : undefined,
      };
    });
    const oldest = await oldestRecordAt(store, now);
    const period = {
      since: timeText(from),
      until: timeText(to),
      beforeSince: timeText(earlier),
      recordedSince: oldest === undefined ? undefined : timeText(oldest),
    };
    return { rows, period, ...momentOf(deps) } satisfies KindList;
  },
};

/** The task types that are known now, or have run in the last hour. */
export async function readKindNames(deps: ViewDeps): Promise<string[]> {
  const { kinds } = await readMinutes(deps.store, deps.now - HOUR_MS, deps.now);
  return namesOf(deps, kinds, await readWorkers(deps.store));
}

function namesOf(
  { app }: ViewDeps,
  work: readonly KindStatistics[],
  workers: readonly LiveWorker[],
): string[] {
  const known = workers.flatMap(({ kinds }) => kinds);
  return [...new Set([...work.map(({ name }) => name), ...known, ...app.registry.names])].sort();
}

/**
 * The period to show, rounded to `unitMs`. The unit is a minute if per-minute statistics still
 * exist for both this period and the one before it, and otherwise an hour.
 */
function periodOf({ query, now }: ViewDeps) {
  const range = rangeIn(query);
  const { sinceMs, untilMs } = resolveRange(range.since || range.until ? range : LAST_HOUR, now);
  const end = Math.max(0, Math.min(untilMs, now));
  const start = Math.min(end, range.until && !range.since ? now - HOURS_KEPT_MS : sinceMs);
  const hasMinutes = start - (end - start) >= now - MINUTES_KEPT_MS;
  const unitMs = hasMinutes ? MINUTE_MS : HOUR_MS;
  const to = Math.ceil(end / unitMs) * unitMs;
  // A range of minutes that ends now keeps its length. Any other is widened to whole units.
  const round = hasMinutes && !range.until ? Math.ceil : Math.floor;
  return { from: round(Math.max(0, start) / unitMs) * unitMs, to, unitMs };
}

const LAST_HOUR = { since: "1h" };

async function readWork(
  { store, now }: ViewDeps,
  from: number,
  to: number,
  unitMs: number,
): Promise<readonly KindStatistics[]> {
  const kept = Math.max(from, (Math.floor((now - HOURS_KEPT_MS) / HOUR_MS) - 1) * HOUR_MS);
  if (kept >= to) return [];
  if (unitMs === MINUTE_MS) return (await readMinutes(store, from, to)).kinds;
  const statistics = new Statistics();
  for await (const [, record] of hoursBetween(store, kept, to, now)) statistics.add(record);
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

function summaryOf(kinds: readonly KindStatistics[]): KindWork {
  const { summary } = new WorkCounter().add(kinds);
  const { wait, run, lasted } = summary;
  return {
    ...workOf(summary),
    lasted: quantiles(lasted),
    meanWait: wait && wait.meanMs / 1_000,
    meanRun: run && run.meanMs / 1_000,
    meanLasted: lasted && lasted.meanMs / 1_000,
  };
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}
