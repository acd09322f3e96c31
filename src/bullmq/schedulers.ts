/** Job schedulers, as schedules of etask. */
import { systemClock } from "../base/time/clock.ts";
import { ScheduleExistsError, type ScheduleSettings, type ScheduleView } from "../index.ts";
import { addJob, checkForStore } from "./add-jobs.ts";
import { settingsOf } from "./job-options.ts";
import { scheduledJobId, scheduleName } from "./names.ts";
import { invalid, refuseUnknown, unsupported } from "./refusals.ts";
import { type JobInput, jobInputOf, pack, unpack } from "./stored-job.ts";
import type { StoredQueue } from "./stored-queue.ts";
import type { JobSchedulerJson, RepeatOptions } from "./types.ts";

/** The options of a scheduler as they were given, with dates in milliseconds. */
type Repeat = Pick<
  JobSchedulerJson,
  "pattern" | "every" | "tz" | "limit" | "startDate" | "endDate"
>;

function repeatOf(given: RepeatOptions): Repeat {
  refuseUnknown("a scheduler", given, "pattern every tz startDate endDate limit immediately");
  const { pattern, every, tz, limit, startDate, endDate, immediately } = given;
  if (!pattern === !every) throw invalid("A scheduler", "given either pattern or every", given);
  if (immediately && startDate) throw unsupported("immediately with startDate", "Remove one.");
  if (limit !== undefined && !(Number.isInteger(limit) && limit >= 1)) {
    throw invalid("limit", "an integer from 1", limit);
  }
  const dates = { startDate: msOf("startDate", startDate), endDate: msOf("endDate", endDate) };
  return pack({ pattern, every, tz, limit, ...dates }) as Repeat;
}

function msOf(field: string, date: RepeatOptions["endDate"]): number | undefined {
  const ms = date ? new Date(date).getTime() : undefined;
  if (Number.isNaN(ms)) throw invalid(field, "a date", date);
  return ms;
}

/** The times of a schedule. `first` is that of a job which is added at once, beside it. */
async function timesOf(queue: StoredQueue, repeat: Repeat, first: number | undefined) {
  const { pattern = "", every, tz, limit, startDate, endDate = Infinity } = repeat;
  const start = first === undefined ? startDate : first + (every ?? 1);
  const timeZone = tz ?? Intl.DateTimeFormat().resolvedOptions().timeZone;
  const times: ScheduleSettings = {
    ...(every ? { every } : { cron: pattern, timeZone }),
    ...(start !== undefined && { start: new Date(start) }),
  };
  let end = endDate;
  if (limit !== undefined) {
    const left = first === undefined ? limit : limit - 1;
    if (left === 0) return undefined;
    const last = every
      ? Number(start) + (left - 1) * every
      : (await queue.app.schedules.preview(times, left)).at(-1);
    end = Math.min(end, Number(last ?? Infinity));
  }
  if (end < Math.max(start ?? 0, systemClock.now())) return undefined;
  // The end has to be after the start, also if there is only one run.
  return end === Infinity ? times : { ...times, end: new Date(end + 1) };
}

/** Creates or changes a scheduler. Returns the id of its next job. */
export async function upsertScheduler(
  queue: StoredQueue,
  scheduler: string,
  given: RepeatOptions,
  template: JobInput,
): Promise<string> {
  const { schedules } = queue.app;
  const name = scheduleName(queue.key, scheduler);
  const repeat = repeatOf(given);
  checkForStore(queue, template.opts);
  const before = await schedules.get(name);
  const now = systemClock.now();
  const isSame = JSON.stringify(Object(before?.input).repeat) === JSON.stringify(repeat);
  const { startDate = 0, endDate = Infinity } = repeat;
  const startsNow = (repeat.every || given.immediately) && startDate <= now && now <= endDate;
  const first = startsNow && !isSame ? now : undefined;
  const times = before && isSame ? timesIn(before) : await timesOf(queue, repeat, first);
  let next: Date | undefined;
  if (times) {
    const input = { ...template, scheduler, repeat };
    const settings = settingsOf(template.opts, queue.priorities);
    const options = { task: queue.key, input, overlap: "bufferOne" as const, ...settings };
    try {
      await schedules.create(name, { ...options, ...times }, { replace: before !== undefined });
    } catch (error) {
      // Another process has created it meanwhile, and adds the first job.
      if (!(error instanceof ScheduleExistsError)) throw error;
      return upsertScheduler(queue, scheduler, given, template);
    }
    if (first === undefined) next = (await schedules.get(name))?.nextRun;
  } else if (before) await schedules.remove(name);
  const jobId = scheduledJobId(scheduler, first ?? next?.getTime() ?? now);
  if (first === undefined) return jobId;
  return addJob(queue, { input: { ...template, scheduler, opts: { ...template.opts, jobId } } });
}

function timesIn({ every, cron, timeZone, start, end }: ScheduleView): ScheduleSettings {
  const when = every ? { every } : { cron: String(cron), timeZone: String(timeZone) };
  return { ...when, ...(start && { start }), ...(end && { end }) };
}

/** The scheduler of a schedule. */
export function schedulerOf({ input, fired, nextRun }: ScheduleView): JobSchedulerJson {
  const { name, data, opts, scheduler = "" } = jobInputOf(input);
  const repeat: Repeat = Object(input).repeat;
  return {
    key: scheduler,
    name,
    ...repeat,
    iterationCount: fired + 1,
    ...(nextRun && { next: nextRun.getTime() }),
    template: { data: unpack(data), opts },
  };
}

/** All schedules of a queue. etask has no filter, so this reads those of the whole store. */
export async function schedulesOf({ app, prefix, key }: StoredQueue): Promise<ScheduleView[]> {
  const found: ScheduleView[] = [];
  let cursor: string | undefined;
  do {
    const page = await app.schedules.list({ limit: 1_000, ...(cursor && { cursor }) });
    found.push(...page.items.filter(({ name, task }) => task === key && name.startsWith(prefix)));
    cursor = page.cursor;
  } while (cursor);
  return found;
}
