/**
 * Finds the Worker that has taken a task. In development, all apps of a store use the definition
 * that was added last, possibly by another copy of this module. So the Workers are process-wide.
 */
import { processWide } from "../base/process/process-wide.ts";
import type { AttemptCall, TaskContext } from "../index.ts";
import { putBack } from "./put-back.ts";
import { type JobInput, jobInputOf } from "./stored-job.ts";

/** One of etask's workers, with the handler of the Worker that has started it. */
export interface QueueRunner {
  /** The name of the queue's task type. */
  readonly key: string;
  readonly worker: { readonly id: string | undefined };
  run(input: JobInput, ctx: TaskContext): Promise<unknown>;
}

const NO_WORKER = "a Worker of etask/bullmq";

const runnersOfQueues = processWide("bullmq-runners", () => new Map<string, Set<QueueRunner>>());

/** Registers a runner, until the returned function is called. */
export function addRunner(runner: QueueRunner): () => void {
  const runners = runnersOfQueues.getOrInsert(runner.key, new Set()).add(runner);
  return () => {
    if (runners.delete(runner) && runners.size === 0) runnersOfQueues.delete(runner.key);
  };
}

/** The handler of every queue's task type. */
export function runJob(input: unknown, ctx: TaskContext): unknown {
  const { worker } = ctx as AttemptCall;
  for (const runner of runnersOfQueues.get(ctx.name) ?? []) {
    if (runner.worker.id === worker) return runner.run(jobInputOf(input), ctx);
  }
  // Another worker of an app with a Worker, such as one for all queues, has no processor.
  return putBack("1s", NO_WORKER);
}
