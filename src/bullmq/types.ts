/** The options and values of BullMQ's API, under BullMQ's names. */
import type { App, Duration } from "../index.ts";

/** The default of BullMQ's type parameters. */
// biome-ignore lint/suspicious/noExplicitAny: code for BullMQ reads untyped data without a cast
export type Untyped = any;

/** What `updateProgress` takes. */
export type JobProgress = string | boolean | number | object;
/** How a job has ended. */
export type FinishedStatus = "completed" | "failed";
/** The state of a job. No job is ever `waiting-children`. */
export type JobState =
  FinishedStatus | "active" | "delayed" | "prioritized" | "waiting" | "waiting-children";
/** Selects jobs in counts and lists. */
export type JobType = JobState | "wait" | "paused" | "repeat";
/** The address of a Redis. It is never opened. */
export interface RedisOptions {
  host?: string | undefined;
  port?: number | undefined;
  db?: number | undefined;
  username?: string | undefined;
  password?: string | undefined;
  url?: string | undefined;
  retryStrategy?: ((times: number) => Untyped) | null | undefined;
  reconnectOnError?: ((error: Error) => Untyped) | null | undefined;
  [option: string]: Untyped;
}
/** The options of a Redis Cluster. It is never opened. */
export interface ClusterOptions {
  redisOptions?: RedisOptions | undefined;
  retryStrategy?: RedisOptions["retryStrategy"];
  reconnectOnError?: RedisOptions["reconnectOnError"];
  [option: string]: Untyped;
}
/** The address of a Redis, or a client. It is never opened. */
export type ConnectionOptions = RedisOptions | ClusterOptions;

/** Only for the types of `@nestjs/bullmq`. The option `telemetry` is refused; use `etask/otel`. */
export type Telemetry = never;

/** Minutes, for a Worker's option `metrics`, which has no effect. */
export const MetricsTime = {
  ONE_MINUTE: 1,
  FIVE_MINUTES: 5,
  FIFTEEN_MINUTES: 15,
  THIRTY_MINUTES: 30,
  ONE_HOUR: 60,
  ONE_WEEK: 10_080,
  TWO_WEEKS: 20_160,
  ONE_MONTH: 80_640,
} as const;

/** The pause before a retry. */
export interface BackoffOptions {
  /** Any other type than these two calls the Worker's `settings.backoffStrategy`. */
  type: "fixed" | "exponential" | (string & {});
  delay?: number | undefined;
  /** The share, from 0 to 1, by which a pause may be shortened at random. */
  jitter?: number | undefined;
}

/** How many ended jobs to keep, and for how many seconds. */
export interface KeepJobs {
  count?: number | undefined;
  age?: number | undefined;
  /** Has no effect. */
  limit?: number | undefined;
}

/** Combines the jobs that have the same `id`. */
export interface DeduplicationOptions {
  id: string;
  ttl?: number | undefined;
  extend?: boolean | undefined;
  replace?: boolean | undefined;
  keepLastIfActive?: boolean | undefined;
}

/** The options that a Queue can give to all its jobs. */
export interface DefaultJobOptions {
  timestamp?: number | undefined;
  /** 0, the default, runs first; then 1 to 2,097,152. */
  priority?: number | undefined;
  delay?: number | undefined;
  attempts?: number | undefined;
  backoff?: number | BackoffOptions | undefined;
  /** Only `false` is supported. */
  lifo?: boolean | undefined;
  removeOnComplete?: boolean | number | KeepJobs | undefined;
  removeOnFail?: boolean | number | KeepJobs | undefined;
  keepLogs?: number | undefined;
  stackTraceLimit?: number | undefined;
  sizeLimit?: number | undefined;
  /** etask reports the job as late only if it has not ended this long after it was due. */
  warnAfter?: Duration | undefined;
}

/** The options of a job. */
export interface JobsOptions extends DefaultJobOptions {
  jobId?: string | undefined;
  deduplication?: DeduplicationOptions | undefined;
  /** BullMQ 5's earlier name for `deduplication`. */
  debounce?: DeduplicationOptions | undefined;
  /** BullMQ 5's repeatable job. Only `queue.add` takes it. */
  repeat?: RepeatOptions | undefined;
  /** Has no effect, and needs `repeat`. */
  repeatJobKey?: string | undefined;
  /** In the options of a scheduler's job: the time for which it was added. */
  prevMillis?: number | undefined;
  /** An open SQL transaction. The job is added if and only if it commits. Requires PostgreSQL. */
  tx?: object | undefined;
}
/** The options of a job in `addBulk`. */
export type BulkJobOptions = JobsOptions;
/** The options of a scheduler's jobs. */
export type JobSchedulerTemplateOptions = Omit<DefaultJobOptions, "delay">;

/** When a scheduler adds jobs. Set `pattern` or `every`. */
export interface RepeatOptions {
  pattern?: string | undefined;
  /** Milliseconds, at least 1,000. */
  every?: number | undefined;
  tz?: string | undefined;
  startDate?: Date | string | number | undefined;
  endDate?: Date | string | number | undefined;
  /** The number of jobs, at most 1,000 with `pattern`. */
  limit?: number | undefined;
  immediately?: boolean | undefined;
  /** Reads `pattern` in UTC, whatever `tz` is. */
  utc?: boolean | undefined;
  /** How many jobs of the `limit` have been added already. */
  count?: number | undefined;
  /** Only for a repeatable job: its key, instead of a hash of its name and options. */
  key?: string | undefined;
  /** Only for a repeatable job: tells it from others with the same name and times. */
  jobId?: string | undefined;
  /** Only for a repeatable job: the earlier name for `pattern`. */
  cron?: string | undefined;
}

/** A repeatable job of BullMQ 5, or a scheduler in that form. */
export interface RepeatableJob {
  key: string;
  name: string;
  /** Its `jobId`. */
  id?: string | null;
  endDate: number | null;
  tz: string | null;
  pattern: string | null;
  every?: string | null;
  next?: number;
}

/** The job that a scheduler adds. */
export interface JobTemplate<Data = Untyped, Name extends string = string> {
  name?: Name | undefined;
  data?: Data | undefined;
  opts?: JobSchedulerTemplateOptions | undefined;
}

/** A scheduler. */
export interface JobSchedulerJson<Data = Untyped> {
  key: string;
  name: string;
  id?: string | null;
  iterationCount?: number;
  limit?: number;
  startDate?: number;
  endDate?: number;
  tz?: string;
  pattern?: string;
  every?: number;
  next?: number;
  /** Never set. */
  offset?: number;
  template?: { data?: Data; opts?: JobSchedulerTemplateOptions };
}

/** The options of Queue, Worker and QueueEvents. Those that tune Redis have no effect. */
export interface QueueBaseOptions {
  /** The app whose store has the jobs. Default: that of `useApp`, or one on `ETASK_STORE`. */
  app?: App | PromiseLike<App> | undefined;
  connection?: ConnectionOptions | undefined;
  /** Queues with different prefixes are different queues. Default `"bull"`. */
  prefix?: string | undefined;
  blockingConnection?: boolean | undefined;
  sharedConnection?: boolean | undefined;
  skipVersionCheck?: boolean | undefined;
  skipWaitingForReady?: boolean | undefined;
}

/** The options of a Queue. */
export interface QueueOptions extends QueueBaseOptions {
  defaultJobOptions?: DefaultJobOptions | undefined;
  streams?: { events: { maxLen: number } } | undefined;
  skipMetasUpdate?: boolean | undefined;
  settings?: AdvancedOptions | undefined;
}

/** At most `max` jobs start within `duration` milliseconds, in all Workers together. */
export interface RateLimiterOptions {
  max: number;
  duration: number;
}

/** Returns the milliseconds before the next attempt, or -1 for none. */
export type BackoffStrategy = (
  attemptsMade: number,
  type?: string,
  error?: Error,
  job?: Untyped,
) => number | Promise<number>;

/** The option `settings`. */
export interface AdvancedOptions {
  backoffStrategy?: BackoffStrategy | undefined;
  /** The hash for the keys of repeatable jobs. Default `"md5"`, which FIPS forbids. */
  repeatKeyHashAlgorithm?: string | undefined;
}

/** The option `metrics`, which has no effect. */
export interface MetricsOptions {
  maxDataPoints?: number | undefined;
}

/** The options of a Worker. `metrics`, `stalledInterval` and lock renewals have no effect. */
export interface WorkerOptions extends QueueBaseOptions {
  name?: string | undefined;
  autorun?: boolean | undefined;
  concurrency?: number | undefined;
  limiter?: RateLimiterOptions | undefined;
  removeOnComplete?: KeepJobs | undefined;
  removeOnFail?: KeepJobs | undefined;
  settings?: AdvancedOptions | undefined;
  metrics?: MetricsOptions | undefined;
  useWorkerThreads?: false | undefined;
  drainDelay?: number | undefined;
  lockDuration?: number | undefined;
  lockRenewTime?: number | undefined;
  maximumRateLimitDelay?: number | undefined;
  /** How often a job runs again after its process has died. By default, etask decides that. */
  maxStalledCount?: number | undefined;
  runRetryDelay?: number | undefined;
  skipLockRenewal?: boolean | undefined;
  /** Like `maxStalledCount: 0`, and for the jobs of schedulers too. */
  skipStalledCheck?: boolean | undefined;
  stalledInterval?: number | undefined;
}

/** The options of QueueEvents. */
export interface QueueEventsOptions extends QueueBaseOptions {
  autorun?: boolean | undefined;
  blockingTimeout?: number | undefined;
}
