/**
 * BullMQ 5's option `repeat`. A repeatable job is a scheduler whose id is the key that BullMQ 5
 * gives it, so the `add` at an application's start finds one that was moved from Redis.
 */
import { hash } from "node:crypto";
import type { JobOwner } from "./job.ts";
import { scheduledJobId, scheduleName } from "./names.ts";
import { unsupported, warnIgnored } from "./refusals.ts";
import { repeatOf, usedCountOf } from "./repeat.ts";
import { type NextJob, removeScheduler, templateInputOf, upsertScheduler } from "./schedulers.ts";
import type { StoredQueue } from "./stored-queue.ts";
import type {
  JobSchedulerJson,
  JobsOptions,
  QueueOptions,
  RepeatableJob,
  RepeatOptions,
} from "./types.ts";

/** The two keys that a repeatable job may have. */
interface RepeatKeys {
  /** What BullMQ 4 stored. A job that has this key keeps it. */
  readonly legacy: string;
  readonly current: string;
}

/** A Queue. Its `settings.repeatKeyHashAlgorithm` decides its keys. */
interface RepeatingQueue extends JobOwner {
  readonly opts: Pick<QueueOptions, "settings">;
}

/** BullMQ 5's keys for the job with this name and these options. */
export function repeatKeysOf(
  name: string,
  repeat: RepeatOptions,
  { settings }: RepeatingQueue["opts"] = {},
): RepeatKeys {
  const { key, jobId, endDate, tz, pattern, every } = repeat;
  const end = endDate && new Date(endDate).getTime();
  const legacy = `${name}:${jobId || ""}:${end || ""}:${tz || ""}:${pattern || every}`;
  return {
    legacy,
    current: String(key ?? hash(settings?.repeatKeyHashAlgorithm || "md5", legacy)),
  };
}

/**
 * Creates or changes a repeatable job. Does nothing if its `count` has reached its `limit`.
 * `movedKey` is the key that it had in Redis.
 */
export async function addRepeatable(
  owner: RepeatingQueue,
  name: string,
  data: unknown,
  options: JobsOptions,
  movedKey?: string,
): Promise<NextJob | undefined> {
  const { repeat: _, jobId, prevMillis, repeatJobKey, delay, timestamp, ...opts } = options;
  for (const option of ["deduplication", "debounce", "tx"] as const) {
    if (opts[option]) throw unsupported(`${option} with repeat`, "Remove one of these options.");
  }
  const given = repeatOptionsOf(options);
  const repeat = repeatOf(given);
  const count = usedCountOf(given);
  const template = templateInputOf(name, data, opts);
  if (count >= (repeat.limit ?? Infinity)) return undefined;
  return owner.use(async (queue) => {
    const scheduler = movedKey ?? (await keyIn(queue, repeatKeysOf(name, repeat, owner.opts)));
    const input = { ...template, scheduler, repeat, repeatable: true as const };
    return upsertScheduler({ owner, queue, input, count, immediately: Boolean(given.immediately) });
  });
}

async function keyIn({ app, key }: StoredQueue, { legacy, current }: RepeatKeys): Promise<string> {
  return (await app.schedules.get(scheduleName(key, legacy))) ? legacy : current;
}

/** The option `repeat` as BullMQ 5 reads it. */
function repeatOptionsOf({ repeat, jobId, prevMillis, delay }: JobsOptions): RepeatOptions {
  if (typeof repeat !== "object") return repeat as never;
  const { cron, ...given } = repeat;
  given.pattern ??= cron;
  // With `prevMillis`, these are the options of one of its jobs, and `jobId` is that job's own.
  if (jobId && !prevMillis) given.jobId = jobId;
  if (delay && !prevMillis) warnIgnored("delay", "a repeatable job");
  if (!given.every || !given.startDate) return given;
  warnIgnored("startDate", "a repeatable job with every");
  return { ...given, startDate: undefined };
}

/** Whether these are the options of a job that a repeatable job of this queue has added. */
export function isOwnRepeatable(
  owner: RepeatingQueue,
  name: string,
  opts: JobsOptions,
): Promise<boolean> {
  return owner.use(async (queue) => {
    const scheduler = await keyIn(queue, repeatKeysOf(name, opts.repeat ?? {}, owner.opts));
    if (opts.jobId !== scheduledJobId(scheduler, Number(opts.prevMillis))) return false;
    return (await queue.app.schedules.get(scheduleName(queue.key, scheduler))) !== undefined;
  });
}

/** The options of a scheduler's job for a copy that runs once, as in a queue of dead letters. */
export function optionsOfCopy(opts: JobsOptions): JobsOptions {
  const { repeat, prevMillis, timestamp, jobId, ...others } = opts;
  return jobId?.startsWith("repeat:") ? others : { ...others, jobId };
}

/** Removes the repeatable job that these options would add. Returns whether it existed. */
export function removeRepeatable(
  owner: RepeatingQueue,
  name: string,
  repeat: RepeatOptions,
): Promise<boolean> {
  return owner.use(async (queue) => {
    const { legacy, current } = repeatKeysOf(name, repeat, owner.opts);
    return (await removeScheduler(queue, legacy)) || removeScheduler(queue, current);
  });
}

/** A scheduler, as `getRepeatableJobs` lists it. */
export function repeatableOf(scheduler: JobSchedulerJson): RepeatableJob {
  const { key, name, id, endDate, tz, pattern, every, next } = scheduler;
  return {
    key,
    name,
    ...(id && { id }),
    endDate: endDate ?? null,
    tz: tz || null,
    pattern: pattern || null,
    every: every ? String(every) : null,
    ...(next && { next }),
  };
}
