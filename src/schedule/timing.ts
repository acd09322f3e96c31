/**
 * Pure functions that compute a schedule's ticks, the times at which it is due. Its timing is the
 * stored form of the options `every`, `cron` or `at`, with the optional `start` and `end`.
 */
import { parseCron } from "./cron.ts";
import { type DstRecord, nextCronTick } from "./cron-ticks.ts";
import { zoneNamed } from "./zone.ts";

/** When a schedule runs; stored as `rhythm`. Times are milliseconds since the epoch. */
export type TimingRecord = (
  | { readonly everyMs: number }
  | { readonly cron: string; readonly timeZone: string; readonly dst: DstRecord }
  | { readonly at: number }
) & {
  /** No run before this time. Intervals count from it, or else from the epoch. */
  readonly startAt?: number;
  /** No run after this time. */
  readonly endAt?: number;
};

/** The first tick after `after` at which the timing runs; `undefined` when there is none. */
export function nextTick(timing: TimingRecord, after: number): number | undefined {
  const { startAt, endAt } = timing;
  const tick = unboundedTick(timing, startAt === undefined ? after : Math.max(after, startAt - 1));
  return tick === undefined || (endAt !== undefined && tick > endAt) ? undefined : tick;
}

function unboundedTick(timing: TimingRecord, after: number): number | undefined {
  if ("at" in timing) return timing.at > after ? timing.at : undefined;
  if ("everyMs" in timing) {
    const { everyMs, startAt = 0 } = timing;
    return startAt + Math.max(0, Math.floor((after - startAt) / everyMs) + 1) * everyMs;
  }
  const { cron, timeZone, dst } = timing;
  return nextCronTick(parseCron(cron), zoneNamed(timeZone), dst, after);
}

/** Up to `count` ticks after `after`, in order. */
export function nextTicks(timing: TimingRecord, after: number, count: number): number[] {
  const ticks: number[] = [];
  for (let last = after; ticks.length < count;) {
    const tick = nextTick(timing, last);
    if (tick === undefined) break;
    ticks.push(tick);
    last = tick;
  }
  return ticks;
}

/** Up to `count` ticks from `from` on and before `end`, in order. */
export function ticksFrom(
  timing: TimingRecord,
  from: number,
  end: number,
  count: number,
): number[] {
  const endAt = Math.min(timing.endAt ?? end - 1, end - 1);
  return nextTicks({ ...timing, endAt }, from - 1, count);
}

/**
 * Returns the last tick at or before `now`, given a known earlier tick `first`. It searches by
 * bisection, so it stays fast however many ticks lie in between.
 */
export function lastTickUpTo(timing: TimingRecord, first: number, now: number): number {
  let [tick, high] = [first, now];
  while (tick < high) {
    const middle = Math.floor((tick + high) / 2);
    const next = nextTick(timing, middle);
    if (next !== undefined && next <= now) tick = next;
    else if (middle === tick) break;
    else high = middle;
  }
  return tick;
}
