/**
 * BullMQ's `Queue`, `Worker`, `Job` and `QueueEvents` on etask. Set `ETASK_STORE`, and change the
 * import.
 *
 * ```ts
 * import { Queue, Worker } from "etask/bullmq";
 *
 * new Worker("mail", async (job) => console.log(job.data.to));
 * await new Queue("mail").add("welcome", { to: "ada@example.com" });
 * ```
 */

export { useApp } from "./apps.ts";
export { DelayedError, RateLimitError, UnrecoverableError, WaitingError } from "./errors.ts";
export { Job } from "./job.ts";
export { type MoveOptions, type MoveReport, moveJobs } from "./move/move-jobs.ts";
export type { Processor } from "./processing.ts";
export { type DataOf, Queue, type QueueListener } from "./queue.ts";
export { QueueBase, type TypedEmitter } from "./queue-base.ts";
export { QueueEvents, type QueueEventsListener } from "./queue-events.ts";
export { QueueGetters } from "./queue-getters.ts";
export { FlowProducer } from "./refusals.ts";
export * from "./types.ts";
export { Worker, type WorkerListener } from "./worker.ts";
