/** Checks the options of a scheduler, and converts them to the times of a schedule. */
import { systemClock } from "../base/time/clock.ts";
import type { App, ScheduleSettings, ScheduleView } from "../index.ts";
import { cronOf } from "./patterns.ts";
import { invalid, refuseUnknown } from "./refusals.ts";
import { pack, type StoredRepeat } from "./stored-job.ts";
import type { RepeatOptions } from "./types.ts";

const OPTIONS = "pattern every tz utc startDate endDate limit count immediately key jobId";

/** etask previews at most so many times of a pattern. */
export const PATTERN_LIMIT_MAX = 1_000;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function repeatOf(given: RepeatOptions): StoredRepeat {
  refuseUnknown("a scheduler", given, OPTIONS);
  const { pattern, tz, limit, startDate, endDate, key, jobId } = given;
  if (!pattern === !given.every)
    throw invalid("A scheduler", "given either pattern or every", given);
  // BullMQ also takes digits, such as those of an environment variable.
  const every = given.every ? Number(given.every) : undefined;
  if (every !== undefined && !(every >= 1_000)) {
    throw invalid("every", "a number of milliseconds from 1000", given.every);
  }
  const limitMax = pattern ? PATTERN_LIMIT_MAX : Infinity;
  if (limit !== undefined && !(Number.isInteger(limit) && limit >= 1 && limit <= limitMax)) {
    throw invalid(
      "limit",
      `an integer from 1${pattern ? ` to ${limitMax} with pattern` : ""}`,
      limit,
    );
  }
  const dates = { startDate: msOf("startDate", startDate), endDate: msOf("endDate", endDate) };
  if (Number(dates.endDate) < systemClock.now()) throw invalid("endDate", "in the future", endDate);
  const utc = given.utc ? true : undefined;
  return pack({ pattern, every, tz, utc, limit, ...dates, key, jobId }) as StoredRepeat;
}

/** How many jobs of the `limit` have been added already. */
export function usedCountOf({ count }: RepeatOptions): number {
  if (!count) return 0;
  if (Number.isInteger(count) && count > 0) return count;
  throw invalid("count", "an integer from 0", count);
}

function msOf(field: string, date: RepeatOptions["endDate"]): number | undefined {
  const ms = date ? new Date(date).getTime() : undefined;
  if (Number.isNaN(ms)) throw invalid(field, "a date", date);
  return ms;
}

/** Where a scheduler stands at an upsert. */
interface Standing {
  readonly now: number;
  /** The time from which `every` counts. */
  readonly origin: number;
  /** The times of the jobs that are due. They count towards `limit`. */
  readonly due: readonly number[];
  /** The time of its last job, which is ahead if that was promoted. */
  readonly last: number;
}

/** The times of a schedule, unless no job is left, and the time of the next job. */
export async function timesOf(
  app: App,
  repeat: StoredRepeat,
  { now, origin, due, last: promoted }: Standing,
): Promise<{ times?: ScheduleSettings; next: number }> {
  const { every, limit, endDate = Infinity } = repeat;
  const times = every ? { every, start: new Date(origin) } : patternTimes(repeat);
  const left = (limit ?? Infinity) - due.length;
  const count = every || !limit ? 1 : Math.max(1, left);
  const unused = promoted > now ? { ...times, start: new Date(promoted + (every ?? 1)) } : times;
  const coming = (await app.schedules.preview(unused, count)).map(Number);
  const [first = Infinity] = coming;
  const last = every ? first + (left - 1) * every : limit ? coming.at(-1) : Infinity;
  const end = Math.min(endDate, last ?? now);
  const next = due[0] ?? first;
  if (left > 0 && first <= end) {
    return { times: end === Infinity ? times : { ...times, end: new Date(end) }, next };
  }
  if (due.length === 0) return { next: now };
  // Only the due jobs are left. A schedule must have had an instant, so it starts in the past.
  const start = new Date(every ? Math.min(next, now) : 0);
  return { times: { ...times, start, end: new Date(now) }, next };
}

/** The zone of a pattern without `tz`. */
export function localTimeZone(): string {
  return Intl.DateTimeFormat().resolvedOptions().timeZone;
}

function patternTimes({ pattern = "", tz, utc, startDate }: StoredRepeat): ScheduleSettings {
  const timeZone = utc ? "UTC" : tz || localTimeZone();
  // In BullMQ, a pattern first runs after `startDate`, not at it.
  return { cron: cronOf(pattern), timeZone, ...(startDate && { start: new Date(startDate + 1) }) };
}

/** Whether a schedule has these times already. */
export function hasTimes(schedule: ScheduleView, times: ScheduleSettings = {}): boolean {
  const fields = ["every", "cron", "timeZone", "start", "end"] as const;
  return fields.every((field) => schedule[field]?.valueOf() === times[field]?.valueOf());
}
