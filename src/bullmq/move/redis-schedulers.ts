/**
 * Reads the schedulers and repeatable jobs of the real BullMQ. Each goes on only when its next job
 * starts, and only that job has all of its options.
 */
import { systemClock } from "../../base/time/clock.ts";
import type { Job } from "../job.ts";
import { repeatKeysOf } from "../repeatables.ts";
import type { JobSchedulerJson, RepeatOptions } from "../types.ts";
import { carriedOptions, carriedTemplateOptions, type MovedScheduler } from "./side.ts";

/** The next job of a scheduler or repeatable job. */
export interface NextInRedis {
  readonly job: Job;
  /** The time in its id. */
  readonly next: number;
  /** Whether the moved scheduler adds it again. If not, it is moved by itself. */
  readonly addsNext: boolean;
}

/** The option `repeat` of a job in Redis. */
export function repeatIn({ opts }: Job): RepeatOptions {
  // `offset` is already in the time of the job. Options that the layer lacks stay, and are refused.
  const { offset, immediately, prevMillis, cron, ...repeat } = Object(opts.repeat);
  return { ...repeat, pattern: repeat.pattern ?? cron };
}

/** The key of the scheduler or repeatable job that has added a job. */
export function keyOf(job: Job): string {
  // Early versions of BullMQ did not store it.
  return job.repeatJobKey ?? repeatKeysOf(job.name, repeatIn(job)).legacy;
}

/** Whether `add` has made this key. After one run, Redis shows no other sign of that. */
export function isRepeatableKey(key: string, job: Job): boolean {
  return Object.values(repeatKeysOf(job.name, repeatIn(job))).includes(key);
}

/** A repeatable job, unless its last job has been added. */
export function movedRepeatable(
  key: string,
  { job, next, addsNext }: NextInRedis,
): MovedScheduler | undefined {
  const { count: ofJob = 1, ...repeat } = repeatIn(job);
  // A move to Redis has passed a legacy key as `key`, which the application does not.
  if (repeat.key === key && repeatKeysOf(job.name, repeat).legacy === key) repeat.key = undefined;
  const count = addsNext ? ofJob - 1 : ofJob;
  const { limit = Infinity, endDate, every } = repeat;
  if (count >= limit || (endDate && new Date(endDate).getTime() < systemClock.now())) {
    return undefined;
  }
  // Deduplication holds only for its first job.
  const { deduplication: _done, ...opts } = carriedOptions(job.opts);
  return {
    isRepeatable: true,
    repeat: { ...repeat, count },
    template: { name: job.name, data: job.data, opts },
    ...(addsNext && !every && { next }),
  };
}

/** A scheduler, unless its last job has been added. */
export function movedScheduler(
  scheduler: JobSchedulerJson,
  { job, next, addsNext }: NextInRedis,
): MovedScheduler | undefined {
  const { name, template, pattern, every, tz, endDate } = scheduler;
  const { count = 1, ...others } = repeatIn(job);
  const limit = scheduler.limit && scheduler.limit - count + (addsNext ? 1 : 0);
  const now = systemClock.now();
  if (Number(limit) < 1 || Number(endDate) < now) return undefined;
  let { startDate } = scheduler;
  if (every && addsNext) startDate = next;
  else if (every) startDate = next + every * (Math.floor(Math.max(0, now - next) / every) + 1);
  else if (!addsNext) startDate = next;
  return {
    repeat: { ...others, pattern, every, tz, startDate, endDate, limit },
    template: { name, data: template?.data, opts: carriedTemplateOptions(template?.opts) },
    ...(addsNext && { next }),
  };
}
