/**
 * Reports queues without a worker. A worker takes from `default` unless it is configured otherwise,
 * so it may know tasks whose queues it does not serve. If no other worker serves such a queue
 * either, this reports it soon after the start, and again when a task waits there.
 */
import { publish } from "../../base/events.ts";
import { type LoopWorld, pause } from "../../base/loop.ts";
import type { Store } from "../../store/store.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { DEFAULT_QUEUE, takesFrom } from "../../task/keys/names.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";
import { readReady } from "../take/read-ready.ts";

/** Time for workers that are started together to register. */
const MOMENT_MS = 2_000;
const POLL_MS = 60_000;

/** Dependencies of {@link watchLeftQueues}. */
export interface LeftQueues {
  readonly store: Store;
  readonly worker: string;
  readonly queues: readonly string[];
  readonly tasks: readonly RegisteredTask[];
  /** Whether a live worker takes from a queue. */
  isServed(queue: string): boolean;
  /** Checks whether any worker takes this task, and reports what is missing. */
  neglected(id: string): void;
}

/** Watches the queues that this worker does not serve until `signal` aborts, if there are any. */
export async function watchLeftQueues(
  { store, worker, queues, tasks, isServed, neglected }: LeftQueues,
  world: LoopWorld,
  signal: AbortSignal,
): Promise<void> {
  const left = new Map<string, string[]>();
  for (const { name, queue = DEFAULT_QUEUE } of tasks) {
    if (!takesFrom(queues, queue)) left.set(queue, [...(left.get(queue) ?? []), name]);
  }
  if (left.size === 0) return;
  await pause(world, MOMENT_MS, signal);
  for (const [queue, kinds] of left) {
    if (signal.aborted || isServed(queue)) continue;
    publish("etask:worker:queue-left", { worker, queue, kinds, queues: [...queues, queue] });
  }
  const said = new Set<string>();
  while (!signal.aborted) {
    for (const queue of left.keys()) {
      if (isServed(queue)) said.delete(queue);
      else if (!said.has(queue)) {
        const { entries } = await store.range(readyRange(queue), { limit: 1 });
        const first = entries[0] && readReady(entries[0]);
        if (first) neglected(first.record.id);
        if (first) said.add(queue);
      }
    }
    await pause(world, POLL_MS, signal);
  }
}
