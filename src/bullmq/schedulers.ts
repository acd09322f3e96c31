/**
 * Job schedulers, as schedules of etask.
 *
 * As in BullMQ, an upsert replaces the job that has not started. It is a compare-and-swap, so of
 * several instances that upsert one change, only the first sees a change. A job that is due at once
 * is a buffered run of the schedule: it is stored with the change, and waits for the previous job.
 */
import { isDeepStrictEqual } from "node:util";
import { systemClock } from "../base/time/clock.ts";
import { ScheduleConflictError, type ScheduleView, type TaskView } from "../index.ts";
import { checkForStore } from "./add-jobs.ts";
import { type JobOwner, jobOf } from "./job.ts";
import { settingsOf } from "./job-options.ts";
import { scheduledJobId, scheduleName } from "./names.ts";
import { hasTimes, type Repeat, repeatOf, timesOf } from "./repeat.ts";
import { type JobInput, jobInputOf, unpack } from "./stored-job.ts";
import type { StoredQueue } from "./stored-queue.ts";
import type { JobSchedulerJson, RepeatOptions } from "./types.ts";

const TRIES_MAX = 200;

/** A call of `upsertJobScheduler`. */
interface Upsert {
  readonly owner: JobOwner;
  readonly queue: StoredQueue;
  readonly input: JobInput & { readonly scheduler: string; readonly repeat: Repeat };
  readonly immediately: boolean;
}

/** Creates or changes a scheduler. Returns the id of its next job. */
export function upsertScheduler(
  owner: JobOwner,
  scheduler: string,
  given: RepeatOptions,
  template: JobInput,
): Promise<string> {
  return owner.use(async (queue) => {
    const input = { ...template, scheduler, repeat: repeatOf(given) };
    checkForStore(queue, template.opts);
    const immediately = Boolean(given.immediately && given.pattern);
    for (let tries = 0; tries < TRIES_MAX; tries += 1) {
      const next = await tryUpsert({ owner, queue, input, immediately });
      if (next !== undefined) return scheduledJobId(scheduler, next);
    }
    throw new ScheduleConflictError(`The scheduler ${scheduler} kept changing. Try again later.`);
  });
}

/** Returns the time of the next job, or `undefined` if the schedule has changed meanwhile. */
async function tryUpsert(upsert: Upsert): Promise<number | undefined> {
  const { queue, input, immediately } = upsert;
  const { schedules } = queue.app;
  const name = scheduleName(queue.key, input.scheduler);
  const before = await schedules.get(name);
  const waiting = before ? await unstartedRuns(upsert, before) : new Map<number, TaskView>();
  const now = systemClock.now();
  const { every, startDate = 0, limit } = input.repeat;
  const isSame = !immediately && isDeepStrictEqual(before?.input, input);
  const goesOn = before && (every ? every === before.every : isSame);
  const startsNow = immediately || (every && startDate <= now);
  const first = startsNow ? [now] : [];
  const due = (goesOn ? dueRuns(before, waiting, now) : first).slice(0, limit);
  const origin = goesOn && before.start ? Number(before.start) : Math.max(startDate, now);
  const { times, next } = await timesOf(queue.app, input.repeat, { now, origin, due });
  const buffered = due.filter((tick) => !(isSame && waiting.has(tick)));
  const isStored =
    before &&
    isSame &&
    hasTimes(before, times) &&
    `${buffered}` === `${before.buffered.map(Number)}`;
  if (isStored) return next;

  const settings = settingsOf(input.opts, queue.priorities);
  const options = { task: queue.key, input, overlap: "bufferOne" as const, ...settings, ...times };
  if (!times) await schedules.remove(name);
  else if (!(await schedules.swap(name, before, options, buffered))) return undefined;
  if (!isSame) await queue.removeAll([...waiting.values()]);
  if (buffered.length > 0) await schedules.startBuffered(name);
  return next;
}

/** The tasks of the scheduler's jobs that have not started, by their time. */
async function unstartedRuns({ owner, queue, input }: Upsert, schedule: ScheduleView) {
  const { runs, start, every } = schedule;
  const open = runs.filter(({ state }) => state === "pending" || state === "scheduled");
  const ticks = open.filter(({ triggered }) => !triggered).map(({ tick }) => Number(tick));
  // compat(data): 0.10 added the first job beside the schedule, just before its start.
  if (start) ticks.unshift(Number(start) - (every ?? 1));
  const tasks = new Map<number, TaskView>();
  for (const tick of ticks) {
    const task = await queue.app.tasks.get(queue.taskId(scheduledJobId(input.scheduler, tick)));
    if (!task || task.finishedAt || task.state === "running") continue;
    if (jobOf(owner, queue, task).attemptsStarted === 0) tasks.set(tick, task);
  }
  return tasks;
}

/** The times of the jobs that are due and have not started, whether they are stored yet or not. */
function dueRuns(schedule: ScheduleView, waiting: Map<number, TaskView>, now: number): number[] {
  const { buffered, nextRun } = schedule;
  const overdue = nextRun && Number(nextRun) <= now ? [nextRun] : [];
  const later = buffered.length > 0 ? buffered : overdue;
  return [...new Set([...waiting.keys(), ...later.map(Number)])];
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
