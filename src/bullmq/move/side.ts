/** What a move needs of a queue on either side, and the form in which it carries the contents. */
import type { Job } from "../job.ts";
import type { Queue } from "../queue.ts";
import type { JobsOptions, JobTemplate, RepeatOptions, Untyped } from "../types.ts";

/** A job that has not ended, as it is added on the other side. */
export interface MovedJob {
  readonly id: string;
  readonly name: string;
  readonly data: unknown;
  readonly opts: JobsOptions;
  readonly dueAt: number;
  /** What `add` cannot give it. A processor may pass its options on, so they must be its own. */
  readonly own: Pick<JobsOptions, "jobId" | "delay" | "attempts">;
  readonly attemptsMade: number;
}

/** A scheduler with jobs to come, as it is upserted on the other side. */
export interface MovedScheduler {
  /** It is a repeatable job of BullMQ 5, which is added with the option `repeat`. */
  readonly isRepeatable?: true;
  readonly repeat: RepeatOptions;
  readonly template: JobTemplate;
  /** When its next job is due, if that is known. */
  readonly next?: number;
}

/** The contents of a queue. Each entry is read on demand, and throws if it cannot be moved. */
export interface Contents {
  /** By id, in the order in which they run. */
  readonly jobs: Map<string, () => Promise<MovedJob | undefined>>;
  /** By key. `undefined` stands for one whose last job is among `jobs`. */
  readonly schedulers: Map<string, () => Promise<MovedScheduler | undefined>>;
  /** Next jobs that the moved schedulers add again, and that `removeJobScheduler` would leave. */
  readonly replaced: string[];
}

/** The contents of an empty queue, to be filled. */
export function emptyContents(): Contents {
  return { jobs: new Map(), schedulers: new Map(), replaced: [] };
}

/** One queue, in Redis or in etask's store. */
export interface Side {
  /** Its place, as messages name it. */
  readonly place: string;
  readonly queue: Queue;
  readonly takesRepeatables: boolean;
  /** Whether the queue has been used there. */
  exists(): Promise<boolean>;
  workerCount(): Promise<number>;
  /** What keeps the whole queue from leaving, each with its remedy. */
  obstacles(): Promise<string[]>;
  globalConcurrency(): Promise<number | null>;
  /** `null` removes it. */
  setGlobalConcurrency(concurrency: number | null): Promise<void>;
  contents(): Promise<Contents>;
  /** Gives the copy of a job its own options and its count of attempts. */
  restore(job: MovedJob): Promise<void>;
}

/**
 * The options of a job, without those that only say where it came from. Unknown ones stay, so that
 * they are kept or refused as in `add`.
 */
export function carriedOptions(opts: Untyped = {}): JobsOptions {
  const { jobId, delay, repeat, repeatJobKey, ...rest } = carriedTemplateOptions(opts);
  return rest;
}

/** The options of a template. BullMQ 6 refuses `debounce`, which a job has as `deduplication`. */
export function carriedTemplateOptions(opts: Untyped = {}): JobsOptions {
  const { timestamp, prevMillis, telemetry, debounce, ...rest } = opts;
  return rest;
}

/** A job with the attempts that it has left. */
export function movedJob(job: Job, id: string, dueAt: number): MovedJob {
  const { deduplication: given, sizeLimit: _checked, ...opts } = carriedOptions(job.opts);
  const attempts = Math.max(1, (opts.attempts || 1) - job.attemptsMade);
  const deduplication = given && !given.ttl ? { id: given.id } : undefined;
  const { name, data, priority, attemptsMade } = job;
  const own = {
    jobId: job.opts.jobId ? id : undefined,
    delay: job.opts.delay,
    attempts: opts.attempts,
  };
  const added = { ...opts, attempts, deduplication, priority };
  return { id, name, data, dueAt, opts: added, own, attemptsMade };
}
