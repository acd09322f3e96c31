/**
 * Warns, soon after a worker's start, of queues in which tasks wait although no worker serves them.
 *
 * A worker takes only from `default` unless it is configured otherwise, so its app may define tasks
 * for queues that it leaves out. Each such queue is reported as `etask:worker:queue-left` if no
 * other worker serves it either and a task waits in it. An empty queue is not reported, because it
 * may never be used. The Beat reports the tasks that arrive later.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import { marksOf } from "../../base/values/marks.ts";
import type { Store } from "../../store/store.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { DEFAULT_QUEUE, takesFrom } from "../../task/keys/names.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";

/** Time for workers that are started together to register. */
const REGISTRATION_WAIT_MS = 2_000;

/** Dependencies of {@link watchLeftQueues}. */
export interface LeftQueues {
  readonly store: Store;
  readonly worker: string;
  /** The queues that this worker serves. */
  readonly queues: readonly string[];
  readonly tasks: readonly RegisteredTask[];
  /** Whether a live worker takes from a queue. */
  isServed(queue: string): boolean;
}

/** Checks the queues once, after a short wait, unless `signal` aborts first. */
export async function watchLeftQueues(
  { store, worker, queues, tasks, isServed }: LeftQueues,
  runtime: Runtime,
  signal: AbortSignal,
): Promise<void> {
  const taskNamesByQueue = new Map<string, string[]>();
  for (const task of tasks) {
    const { name, queue = DEFAULT_QUEUE } = task;
    // A layer starts a worker of its own for such a type.
    if (!takesFrom(queues, queue) && !marksOf(task)?.ownWorker)
      taskNamesByQueue.set(queue, [...(taskNamesByQueue.get(queue) ?? []), name]);
  }
  if (taskNamesByQueue.size === 0) return;
  await pause(runtime, REGISTRATION_WAIT_MS, signal);
  for (const [queue, kinds] of taskNamesByQueue) {
    if (signal.aborted || isServed(queue)) continue;
    const { entries } = await store.range(readyRange(queue), { limit: 1, keysOnly: true });
    if (signal.aborted || entries.length === 0) continue;
    publish("etask:worker:queue-left", { worker, queue, kinds, queues: [...queues, queue] });
  }
}
