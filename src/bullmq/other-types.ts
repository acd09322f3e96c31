/** Further types that applications import from BullMQ 5 and 6, also for features that we lack. */
import type {
  AdvancedOptions,
  DeduplicationOptions,
  JobProgress,
  JobSchedulerTemplateOptions,
  JobsOptions,
  QueueBaseOptions,
  Untyped,
} from "./types.ts";

/** The options of a job. */
export type BaseJobOptions = JobsOptions;
/** The options of a scheduler's job. */
export type JobSchedulerJobOptions = JobsOptions;
/** BullMQ 5's earlier name for {@link DeduplicationOptions}. */
export type DebounceOptions = DeduplicationOptions;
/** The option `settings` of a Queue. */
export type AdvancedRepeatOptions = AdvancedOptions;
/** The options of a `QueueEventsProducer`, which is not supported. */
export type QueueEventsProducerOptions = QueueBaseOptions;
/** The options of a `FlowProducer`, which is not supported. */
export type FlowProducerOptions = QueueBaseOptions;
/** A client of Redis. It is never opened. */
export type RedisClient = Untyped;
/** A client of Redis. It is never opened. */
export type IRedisClient = Untyped;

/** The options of `queue.obliterate`. */
export interface ObliterateOpts {
  force?: boolean | undefined;
  count?: number | undefined;
}

/** What `queue.getMeta` returns. Only `concurrency` and `paused` are ever set. */
export interface QueueMeta {
  concurrency?: number;
  paused?: boolean;
  max?: number;
  duration?: number;
  maxLenEvents?: number;
  version?: string;
}

/** The options of `job.retry`. */
export interface RetryOptions {
  resetAttemptsMade?: boolean | undefined;
  resetAttemptsStarted?: boolean | undefined;
}

/** The template of a listed scheduler. */
export interface JobSchedulerTemplateJson<Data = Untyped> {
  data?: Data;
  opts?: JobSchedulerTemplateOptions;
}

/** What `job.asJSON` returns. */
export interface JobJson {
  id: string;
  name: string;
  data: string;
  opts: JobsOptions;
  progress: JobProgress;
  attemptsMade: number;
  attemptsStarted: number;
  stalledCounter: number;
  timestamp: number;
  processedOn?: number;
  finishedOn?: number;
  delay?: number;
  priority?: number;
  failedReason: string;
  stacktrace: string;
  returnvalue: string;
  parent?: ParentKeys;
  parentKey?: string;
  repeatJobKey?: string;
  deduplicationId?: string;
  processedBy?: string;
}

/** What `queue.getMetrics` returns in BullMQ. It is not supported; use `etask/metrics`. */
export interface Metrics {
  meta: { count: number; prevTS: number; prevCount: number };
  data: number[];
  count: number;
}

/** The parent of a job in a flow. No job has one. */
export interface ParentKeys {
  id?: string;
  queueKey: string;
}

/** A job of a flow. Flows are not supported. */
export interface FlowJob {
  name: string;
  queueName: string;
  data?: Untyped;
  prefix?: string;
  opts?: JobsOptions;
  children?: FlowChildJob[];
}

/** A child in a flow. Flows are not supported. */
export type FlowChildJob = FlowJob;
