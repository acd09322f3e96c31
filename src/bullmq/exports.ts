/** The names of `etask/bullmq`. */
export { useApp } from "./apps.ts";
export {
  DELAYED_ERROR,
  DelayedError,
  RATE_LIMIT_ERROR,
  RateLimitError,
  UNRECOVERABLE_ERROR,
  UnrecoverableError,
  WAITING_CHILDREN_ERROR,
  WAITING_ERROR,
  WaitingChildrenError,
  WaitingError,
} from "./errors.ts";
export * from "./helpers.ts";
export { Job } from "./job.ts";
export type * from "./job-aliases.ts";
export { PRIORITY_LIMIT } from "./job-options.ts";
export {
  FlowProducer,
  JobScheduler,
  type MissingClass,
  QueueEventsProducer,
  QueueKeys,
  QueueScheduler,
  RedisConnection,
  Repeat,
  Scripts,
} from "./missing.ts";
export * from "./missing-exports.ts";
export { type MoveJobsOptions, type MoveReport, moveJobs } from "./move/move-jobs.ts";
export type * from "./other-types.ts";
export type { Processor } from "./processing.ts";
export { type DataOf, Queue, type QueueListener } from "./queue.ts";
export { QueueBase, type TypedEmitter } from "./queue-base.ts";
export { QueueEvents, type QueueEventsListener } from "./queue-events.ts";
export { QueueGetters } from "./queue-getters.ts";
export * from "./types.ts";
export { Worker, type WorkerListener } from "./worker.ts";
