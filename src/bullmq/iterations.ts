/** Counts the jobs of a scheduler. A schedule has no count: its `limit` is stored as its end. */
import type { App, ScheduleView } from "../index.ts";
import type { Job } from "./job.ts";
import { scheduledTimeOf, scheduleName } from "./names.ts";
import { PATTERN_LIMIT_MAX } from "./repeat.ts";
import { jobInputOf } from "./stored-job.ts";
import type { StoredQueue } from "./stored-queue.ts";

/** The number of times that a schedule with an end has yet to reach. */
export async function runsLeft(app: App, schedule: ScheduleView): Promise<number> {
  const { name, every, nextRun, end } = schedule;
  if (!nextRun) return 0;
  if (every) return Math.floor((Number(end) - Number(nextRun)) / every) + 1;
  return Math.max(1, (await app.schedules.preview(name, PATTERN_LIMIT_MAX)).length);
}

/**
 * Sets `opts.repeat.count` of a scheduler's job that is about to run. Without it, a processor that
 * passes `job.opts` to `add` would begin the `limit` anew.
 */
export async function countIteration({ app, key }: StoredQueue, job: Job): Promise<void> {
  const schedule = await app.schedules.get(scheduleName(key, String(job.repeatJobKey)));
  if (!schedule) return;
  // compat(data): the first job of a scheduler of 0.10 lacks the scheduler's options.
  const { pattern, every } = job.opts.repeat ?? {};
  const repeat = pattern || every ? job.opts.repeat : jobInputOf(schedule.input).repeat;
  const time = scheduledTimeOf(String(job.id));
  const later = schedule.runs.filter(({ tick }) => Number(tick) > time).length;
  let count = schedule.fired - later;
  const endsWithLimit = repeat?.limit && Number(schedule.end) !== repeat.endDate;
  if (endsWithLimit && schedule.end && !schedule.paused) {
    const toCome = schedule.buffered.length + (await runsLeft(app, schedule));
    count = Number(repeat.limit) - later - toCome;
  }
  job.opts.repeat = { ...repeat, count: Math.max(1, count) };
}
