/** How long the tasks of each type usually take, by the statistics of the last day. */
import { MINUTE_MS } from "../../base/time/minute.ts";
import type { Store } from "../../store/store.ts";
import { HOUR_MS, hourStatRange, minuteStatRange, timeOfStatKey } from "../keys/stat-keys.ts";
import { TIME_BUCKETS_S, TimeCounter, type TimeCounts } from "../records/statistics.ts";
import { statisticsIn } from "./read-statistics.ts";

/** The period that counts as the present. */
export const PRESENT_MS: number = 5 * MINUTE_MS;
/** Most records that are read of the present, and of the minutes before it. */
const RECORDS_MAX = 200;

/** The times of one task type in a minute or an hour. */
export interface TimesOfPeriod {
  readonly at: number;
  readonly ran: TimeCounter;
  readonly lasted: TimeCounter;
  succeeded: number;
  /** Attempts that may have been ended because they hung. */
  stopped: number;
}

/** By task type, the oldest period first. */
export type TimesByType = ReadonlyMap<string, readonly TimesOfPeriod[]>;

const reading = new WeakMap<Store, { now: number; times: Promise<TimesByType> }>();

/** Reads a bounded number of records. Concurrent calls share the reads. */
export function readTimesByType(store: Store, now: number): Promise<TimesByType> {
  const pending = reading.get(store);
  if (pending?.now === now) return pending.times;
  const times = readPeriods(store, now).finally(() => reading.delete(store));
  reading.set(store, { now, times });
  return times;
}

async function readPeriods(store: Store, now: number): Promise<TimesByType> {
  // The Beat adds an hour up some minutes after its end.
  const hour = Math.floor(now / HOUR_MS - 0.5) * HOUR_MS;
  const types = new Map<string, TimesOfPeriod[]>();
  for (const range of [
    hourStatRange(hour - 25 * HOUR_MS, hour),
    minuteStatRange(hour, now - PRESENT_MS),
    minuteStatRange(now - PRESENT_MS, now + 1),
  ]) {
    let count = 0;
    for await (const [key, { kinds }] of statisticsIn(store, range)) {
      const at = timeOfStatKey(key);
      for (const { name, ran, lasted, ended } of kinds) {
        if (timesCounted(ran) === 0) continue;
        const periods = types.get(name) ?? [];
        types.set(name, periods);
        const period = periodAt(periods, at);
        const { succeeded = 0, cancelled = 0, timeout = 0, failed = 0, released = 0 } = ended;
        period.ran.add(ran);
        if (lasted) period.lasted.add(lasted);
        period.succeeded += succeeded;
        period.stopped += cancelled + timeout + failed + released;
      }
      count += 1;
      if (count === RECORDS_MAX) break;
    }
  }
  return types;
}

function periodAt(periods: TimesOfPeriod[], at: number): TimesOfPeriod {
  const last = periods.at(-1);
  if (last?.at === at) return last;
  const next = { at, ran: new TimeCounter(), lasted: new TimeCounter(), succeeded: 0, stopped: 0 };
  periods.push(next);
  return next;
}

/** The number of times in the buckets from `from` on. */
export function timesCounted({ counts }: TimeCounts, from = 0): number {
  return counts.slice(from).reduce((sum, count) => sum + count, 0);
}

/** The highest bucket that has a time after the `skipped` longest are left out; else -1. */
export function topBucket(times: TimeCounts, skipped: number): number {
  return times.counts.findLastIndex((_, bucket) => timesCounted(times, bucket) > skipped);
}

/** An upper bound of the healthy times, and how many there were. */
export interface UsualTime {
  readonly ms: number;
  readonly count: number;
}

/** Attributes the longest times to attempts that were stopped, so that hangs never become usual. */
export function usualTime(types: TimesByType, name: string, of: "ran" | "lasted"): UsualTime {
  let [ms, count] = [0, 0];
  for (const { [of]: times, stopped, succeeded } of types.get(name) ?? []) {
    const bucket = topBucket(times, stopped);
    if (bucket < 0 || succeeded === 0) continue;
    ms = Math.max(ms, Math.min(times.maxMs, (TIME_BUCKETS_S[bucket] ?? Infinity) * 1_000));
    count += Math.min(succeeded, timesCounted(times));
  }
  return { ms, count };
}
