/**
 * Reports queues without a worker. A worker takes from `default` unless it is configured otherwise,
 * so it may know tasks whose queues it does not serve. If no other worker serves such a queue
 * either, and a task waits in it, this reports it soon after the start. An empty queue may never be
 * used; the Beat reports the tasks that arrive later.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import type { Store } from "../../store/store.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { DEFAULT_QUEUE, takesFrom } from "../../task/keys/names.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";

/** Time for workers that are started together to register. */
const MOMENT_MS = 2_000;

/** Dependencies of {@link watchLeftQueues}. */
export interface LeftQueues {
  readonly store: Store;
  readonly worker: string;
  readonly queues: readonly string[];
  readonly tasks: readonly RegisteredTask[];
  /** Whether a live worker takes from a queue. */
  isServed(queue: string): boolean;
}

/** Reports the unserved queues of its tasks in which a task waits, unless `signal` aborts first. */
export async function watchLeftQueues(
  { store, worker, queues, tasks, isServed }: LeftQueues,
  runtime: Runtime,
  signal: AbortSignal,
): Promise<void> {
  const left = new Map<string, string[]>();
  for (const { name, queue = DEFAULT_QUEUE } of tasks) {
    if (!takesFrom(queues, queue)) left.set(queue, [...(left.get(queue) ?? []), name]);
  }
  if (left.size === 0) return;
  await pause(runtime, MOMENT_MS, signal);
  for (const [queue, kinds] of left) {
    if (signal.aborted || isServed(queue)) continue;
    const { entries } = await store.range(readyRange(queue), { limit: 1, keysOnly: true });
    if (signal.aborted || entries.length === 0) continue;
    publish("etask:worker:queue-left", { worker, queue, kinds, queues: [...queues, queue] });
  }
}
