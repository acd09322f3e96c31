/** Stores new jobs as tasks. */
import { systemClock } from "../base/time/clock.ts";
import type { DelayOptions, EditOptions, TaskHandle } from "../index.ts";
import { checkJobOptions, requireRemoval, settingsOf, timingOf, waitMsOf } from "./job-options.ts";
import type { LimitFlags } from "./limiter.ts";
import { isRemoved, type JobInput, pack } from "./stored-job.ts";
import { changeAll, type StoredQueue } from "./stored-queue.ts";
import type { JobsOptions } from "./types.ts";

/** A job that is about to be added. */
export interface NewJob {
  readonly input: JobInput;
  readonly tx?: object | undefined;
}

/** Checks a job, and copies its data as it is now. */
export function newJob(name: string, data: unknown, given: JobsOptions): NewJob {
  const { tx, debounce, deduplication = debounce } = given;
  // `debounce` is BullMQ 5's earlier name for `deduplication`, and is stored under the later one.
  const named = debounce ? { ...given, debounce: undefined, deduplication } : given;
  checkJobOptions(named);
  const opts = tx === undefined ? named : { ...named, tx: undefined };
  if (opts.sizeLimit && Buffer.byteLength(JSON.stringify(data) ?? "") > opts.sizeLimit) {
    throw new Error(`The size of job ${name} exceeds the limit ${opts.sizeLimit} bytes`);
  }
  const stored = pack(data === undefined ? {} : data);
  const timestamp = opts.timestamp || systemClock.now();
  const input = { name: String(name), data: stored, opts: pack(opts) as JobsOptions, timestamp };
  return { input, tx };
}

/** Refuses options that the queue's store cannot afford. */
export function checkForStore(queue: StoredQueue, opts: JobsOptions): void {
  if (queue.isOnEtcd) requireRemoval(opts);
}

type Draft = { -readonly [Name in keyof DelayOptions]: DelayOptions[Name] };

/** Assignments are several times as fast as fields that follow a spread. */
function optionsOf(queue: StoredQueue, { input: { opts } }: NewJob): Draft {
  checkForStore(queue, opts);
  const options: Draft = settingsOf(opts, queue.priorities);
  if (opts.delay || opts.deduplication) Object.assign(options, timingOf(opts));
  if (opts.jobId) options.id = queue.taskId(opts.jobId);
  else options.idPrefix = queue.prefix;
  return options;
}

function withLimits(job: NewJob, flags: LimitFlags): NewJob {
  return { ...job, input: { ...job.input, ...flags } };
}

/** Adds a job. Returns its id, or that of the job with which it was combined. */
export async function addJob(queue: StoredQueue, given: NewJob): Promise<string> {
  const options = optionsOf(queue, given);
  const flags = given.tx ? queue.limiter.lastFlags() : await queue.limiter.flags();
  const job = flags ? withLimits(given, flags) : given;
  const { input, tx } = job;
  if (tx) options.tx = tx;
  // In a transaction, the call joins only after the commit, which is too late to free the id.
  if (tx && options.id) await freeId(queue, options.id);
  const handle = await queue.app.tasks.enqueue(queue.key, input, options);
  return idIfNew(queue, job, handle) ?? joined(queue, job, handle);
}

/** Adds jobs in order, and returns their ids. If one is invalid, none is added. */
export async function addJobs(queue: StoredQueue, given: readonly NewJob[]): Promise<string[]> {
  const options = given.map((job) => optionsOf(queue, job));
  const ids: string[] = [];
  if (given.some(({ tx }) => tx) || mayReuseId(given)) {
    for (const job of given) ids.push(await addJob(queue, job));
    return ids;
  }
  const flags = await queue.limiter.flags();
  const jobs = flags ? given.map((job) => withLimits(job, flags)) : given;
  const items = jobs.map(({ input }, index) => Object.assign(options[index] as Draft, { input }));
  const handles = await queue.app.tasks.enqueueMany(queue.key, items);
  for (const [index, job] of jobs.entries()) {
    const handle = handles[index] as TaskHandle;
    ids.push(idIfNew(queue, job, handle) ?? (await joined(queue, job, handle)));
  }
  return ids;
}

/**
 * Whether a job has the id of an earlier one that may be deduplicated, and then leaves the id free.
 * `enqueueMany` would combine the two.
 */
function mayReuseId(jobs: readonly NewJob[]): boolean {
  const uncertain = new Set<string>();
  for (const { input } of jobs) {
    const { jobId, deduplication } = input.opts;
    if (jobId && uncertain.has(jobId)) return true;
    if (jobId && deduplication) uncertain.add(jobId);
  }
  return false;
}

function idIfNew(queue: StoredQueue, job: NewJob, handle: TaskHandle): string | undefined {
  return handle.created || job.tx ? job.input.opts.jobId || queue.jobId(handle.id) : undefined;
}

/** Deals with a call that has joined an existing task. */
async function joined(queue: StoredQueue, job: NewJob, handle: TaskHandle): Promise<string> {
  const { jobId } = job.input.opts;
  const isOwnId = !jobId || handle.id === queue.taskId(jobId);
  if (jobId && isOwnId) return (await freeId(queue, handle.id)) ? addJob(queue, job) : jobId;
  const task = await queue.app.tasks.get(handle.id);
  const held = task?.input as JobInput | undefined;
  const edit = task?.state === "scheduled" && replacement(job, handle, held);
  if (edit) await changeAll([task], ({ id }) => queue.app.tasks.edit(id, edit));
  return queue.jobId(handle.id, held);
}

/** What `replace` has yet to change in the delayed task that the call has joined. */
function replacement(
  { input }: NewJob,
  { enqueued }: TaskHandle,
  held: JobInput | undefined,
): EditOptions | undefined {
  const { replace, keepLastIfActive } = input.opts.deduplication ?? {};
  if (!replace) return undefined;
  const due = { in: waitMsOf(input.opts) };
  // The enqueue has replaced the input, and only a debounce has postponed the task as well.
  if (enqueued === "replaced") return keepLastIfActive ? due : undefined;
  return { ...due, input: { ...input, opts: pack({ ...input.opts, jobId: held?.opts.jobId }) } };
}

/** Removes the task of a job that counts as removed. Returns whether to try the id again. */
async function freeId(queue: StoredQueue, taskId: string): Promise<boolean> {
  let task = await queue.app.tasks.get(taskId);
  if (task?.finishedAt && !isRemoved(task)) {
    await queue.trimmer.flush();
    task = await queue.app.tasks.get(taskId);
  }
  if (task && !isRemoved(task)) return false;
  if (task) await queue.removeAll([task]);
  return true;
}
