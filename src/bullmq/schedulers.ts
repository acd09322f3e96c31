/**
 * Job schedulers, as schedules of etask.
 *
 * An upsert is a compare-and-swap, so of several instances that upsert one change, only the first
 * sees a change. A job that is due at once is a buffered run of the schedule: it is stored with the
 * change, and waits for the previous job. As in BullMQ, new times remove the job that has not
 * started. With the same times it is edited, since a Worker may take it at any moment. So is a job
 * that was promoted and has not started.
 */
import { isDeepStrictEqual } from "node:util";
import { systemClock } from "../base/time/clock.ts";
import { isEtaskError, ScheduleConflictError, type ScheduleView, type TaskView } from "../index.ts";
import { checkForStore, newJob } from "./add-jobs.ts";
import { type JobOwner, jobOf } from "./job.ts";
import { settingsOf } from "./job-options.ts";
import { scheduledJobId, scheduleName } from "./names.ts";
import { unsupported, warnIgnored } from "./refusals.ts";
import { hasTimes, repeatOf, timesOf, usedCountOf } from "./repeat.ts";
import { type JobInput, jobInputOf, pack, type StoredRepeat, unpack } from "./stored-job.ts";
import { changeAll, type StoredQueue } from "./stored-queue.ts";
import type { JobSchedulerJson, JobsOptions, JobTemplate, RepeatOptions } from "./types.ts";

const TRIES_MAX = 200;
/** The options that BullMQ overwrites in the jobs of a scheduler, or does not apply to them. */
const IGNORED_OPTIONS = "jobId delay repeat repeatJobKey deduplication debounce".split(" ");

/** A call of `upsertJobScheduler`, or of `add` with `repeat`. */
interface Upsert {
  readonly owner: JobOwner;
  readonly queue: StoredQueue;
  readonly input: JobInput & { readonly scheduler: string; readonly repeat: StoredRepeat };
  readonly immediately: boolean;
  /** How many jobs of the `limit` have been added already. */
  readonly count: number;
}

/** The next job of a scheduler, which is stored only once it is due. */
export interface NextJob {
  readonly id: string;
  readonly input: JobInput;
}

/** Checks the job that a scheduler adds. */
export function templateInputOf(name: string, data: unknown, given: JobsOptions): JobInput {
  if (given.tx) throw unsupported("the option tx of a job template", "Remove it.");
  const [opts, ignored]: [Record<string, unknown>, Record<string, unknown>] = [{}, {}];
  for (const [option, value] of Object.entries(given)) {
    if (!IGNORED_OPTIONS.includes(option)) opts[option] = value;
    else if (value) ignored[option] = value;
  }
  const { timestamp: _onlyOfThisCall, ...input } = newJob(name, data, opts).input;
  const names = Object.keys(ignored);
  for (const option of names) warnIgnored(option, "a job template");
  return names.length > 0 ? { ...input, ignored: pack(ignored) as JobsOptions } : input;
}

/** Does `upsertJobScheduler`. Does nothing if the scheduler's `count` has reached its `limit`. */
export async function addScheduler(
  owner: JobOwner,
  scheduler: string,
  given: RepeatOptions,
  { name, data, opts }: JobTemplate,
  { delay: _onlyForAdd, ...defaults }: JobsOptions,
): Promise<NextJob | undefined> {
  const template = templateInputOf(name ?? scheduler, data, { ...defaults, ...opts });
  const { key: _key, jobId: _jobId, ...repeat } = repeatOf(given);
  if (given.immediately && given.startDate) {
    throw unsupported("immediately with startDate", "Remove one.");
  }
  const input = { ...template, scheduler, repeat };
  const immediately = Boolean(given.immediately && given.pattern);
  const count = usedCountOf(given);
  if (count >= (repeat.limit ?? Infinity)) return undefined;
  return owner.use((queue) => upsertScheduler({ owner, queue, input, immediately, count }));
}

/** Creates or changes a scheduler. */
export async function upsertScheduler(upsert: Upsert): Promise<NextJob> {
  const { queue, input } = upsert;
  checkForStore(queue, input.opts);
  for (let tries = 0; tries < TRIES_MAX; tries += 1) {
    const next = await tryUpsert(upsert, tries === 0);
    if (next === undefined) continue;
    const repeat = { ...input.repeat, count: upsert.count + 1 };
    return { id: scheduledJobId(input.scheduler, next), input: { ...input, repeat } };
  }
  throw new ScheduleConflictError(
    `The scheduler ${input.scheduler} kept changing. Try again later.`,
  );
}

/** Returns whether the scheduler existed. */
export function removeScheduler({ app, key }: StoredQueue, scheduler: string): Promise<boolean> {
  return app.schedules.remove(scheduleName(key, String(scheduler)));
}

/** Returns the time of the next job, or `undefined` if the schedule has changed meanwhile. */
async function tryUpsert(upsert: Upsert, isFirstTry: boolean): Promise<number | undefined> {
  const { queue, input } = upsert;
  const { schedules } = queue.app;
  const name = scheduleName(queue.key, input.scheduler);
  const before = await schedules.get(name);
  if (isFirstTry && !before?.every && Number(before?.lastRun) > systemClock.now()) {
    await restorePromoted(queue, before as ScheduleView);
    return undefined;
  }
  const waiting = before ? await unstartedRuns(upsert, before) : new Map<number, TaskView>();
  const now = systemClock.now();
  const { every } = input.repeat;
  // As in BullMQ 5, `immediately` adds the job of the current period of `every`, unless it is kept.
  const tick = every && input.repeatable ? now - (now % every) : now;
  const jobId = scheduledJobId(input.scheduler, tick);
  const isKept = Boolean(upsert.immediately && every && (await queue.find(jobId)));
  const immediately = upsert.immediately && !isKept;
  const isSame = !immediately && isDeepStrictEqual(before?.input, input);
  const goesOn = before && !immediately && keepsTimes(input, before);
  const start = startOf(input, now);
  const first = immediately || (every && start === now) ? [tick] : [];
  const repeat = repeatLeft(input, upsert.count + Number(isKept), goesOn ? before : undefined);
  const due = goesOn ? dueRuns(before, waiting, now, repeat.limit) : first;
  const origin = goesOn && before.start ? Number(before.start) : start;
  const last = goesOn ? Number(before.lastRun ?? 0) : 0;
  const { times, next } = await timesOf(queue.app, repeat, { now, origin, due, last });
  const buffered = due.filter((tick) => !(goesOn && waiting.has(tick)));
  const isStored =
    // compat(data): a schedule of 0.10 lacks the marks, and gets them now.
    before?.labelField &&
    isSame &&
    hasTimes(before, times) &&
    `${buffered}` === `${before.buffered.map(Number)}`;
  if (isStored) return next;

  const settings = settingsOf(input.opts, queue.priorities);
  const options = { task: queue.key, input, overlap: "bufferOne" as const, ...settings, ...times };
  const after = times && (await schedules.swap(name, before, options, buffered));
  if (!times) await schedules.remove(name);
  else if (!after) return undefined;
  const { kept = [], replaced = [] } = Object.groupBy(waiting.values(), (task) =>
    goesOn || isPromoted(task) ? "kept" : "replaced",
  );
  await queue.removeAll(replaced);
  if (!isSame) await changeAll(kept, (task) => giveTemplate(upsert, task));
  if (buffered.length > 0) await schedules.startBuffered(name);
  // Only the schedule knows which of its times a promotion has used up.
  return due[0] ?? after?.nextRun?.getTime() ?? next;
}

/**
 * As in BullMQ, a pattern starts from the present again. Otherwise each start of an application
 * that upserts and promotes would use up one more time. An ended job has to make way for its id.
 */
async function restorePromoted(queue: StoredQueue, { name, runs }: ScheduleView): Promise<void> {
  const { tasks, schedules } = queue.app;
  const ahead = runs.filter(({ tick }) => Number(tick) > systemClock.now());
  const found = await Promise.all(ahead.map(({ id }) => tasks.get(id)));
  await queue.removeAll(
    found.flatMap((task) => (task?.finishedAt && isPromoted(task) ? task : [])),
  );
  await schedules.restorePromoted(name).catch((error) => {
    if (!isEtaskError(error) || error.code !== "SCHEDULE_NOT_FOUND") throw error;
  });
}

function isPromoted({ schedule, createdAt }: TaskView): boolean {
  return schedule !== undefined && createdAt < schedule.tick;
}

/** Edits a job that has not started. Its retries, retention and `warnAfter` cannot be edited. */
function giveTemplate({ queue, input }: Upsert, task: TaskView): Promise<unknown> {
  const held = jobInputOf(task.input);
  const { attempts, backoff, removeOnComplete, removeOnFail, warnAfter } = held.opts;
  const kept = { attempts, backoff, removeOnComplete, removeOnFail, warnAfter };
  const opts = pack({ ...input.opts, ...kept });
  return queue.app.tasks.edit(task.id, {
    input: { ...held, ...input, opts },
    priority: queue.priorities.levelOf(input.opts.priority),
    ifRevision: task.revision,
  });
}

/** When a new `every` first runs. That of a repeatable job runs at the multiples of its period. */
function startOf({ repeat, repeatable }: Upsert["input"], now: number): number {
  const { every, startDate = 0 } = repeat;
  return every && repeatable ? now - (now % every) + every : Math.max(startDate, now);
}

/** Whether the schedule goes on with its times and its due job, or begins anew. */
function keepsTimes(input: Upsert["input"], schedule: ScheduleView): boolean {
  if (input.repeat.every) return input.repeat.every === schedule.every;
  return input.repeatable ? hasRepeat(schedule, input) : isDeepStrictEqual(schedule.input, input);
}

function hasRepeat(schedule: ScheduleView, { repeat }: JobInput): boolean {
  return isDeepStrictEqual(jobInputOf(schedule.input).repeat, repeat);
}

/**
 * The options with what is left of the `limit`. An upsert counts it anew, but a repeatable job that
 * is added again keeps its end, unless it has finished.
 */
function repeatLeft(
  input: Upsert["input"],
  count: number,
  goingOn: ScheduleView | undefined,
): StoredRepeat {
  const { limit, ...unlimited } = input.repeat;
  if (!limit) return unlimited;
  if (input.repeatable && goingOn?.nextRun && goingOn.end && hasRepeat(goingOn, input)) {
    return { ...unlimited, endDate: Number(goingOn.end) };
  }
  return { ...unlimited, limit: limit - count };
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
function dueRuns(
  schedule: ScheduleView,
  waiting: Map<number, TaskView>,
  now: number,
  limit = Infinity,
): number[] {
  const { buffered, nextRun } = schedule;
  const overdue = nextRun && Number(nextRun) <= now && waiting.size < limit ? [nextRun] : [];
  const later = buffered.length > 0 ? buffered : overdue;
  return [...new Set([...waiting.keys(), ...later.map(Number)])];
}

/** The scheduler of a schedule. */
export function schedulerOf({ input, fired, nextRun }: ScheduleView): JobSchedulerJson {
  const { name, data, opts, ignored, scheduler = "", repeat } = jobInputOf(input);
  const { key: _key, utc: _utc, jobId, ...listed } = repeat ?? {};
  return {
    key: scheduler,
    name,
    ...(jobId && { id: jobId }),
    ...listed,
    iterationCount: fired + 1,
    ...(nextRun && { next: nextRun.getTime() }),
    template: { data: unpack(data), opts: { ...opts, ...ignored } },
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
