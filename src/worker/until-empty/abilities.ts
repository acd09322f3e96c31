/** Tells `outstanding.ts` which tasks a worker could take, by the rules of its taker. */

import type { ReadyEntry } from "../../broker/moves/take.ts";
import { takesFrom } from "../../task/keys/names.ts";
import { type CanRunDeps, workerObstacle } from "../take/may-start.ts";
import type { QueueSettings } from "../take/queue-settings.ts";
import type { Taker } from "../take/taker.ts";

/** The components of a worker that decide what it takes. */
export interface TakingParts extends CanRunDeps {
  readonly settings: QueueSettings;
  readonly taker: Taker;
}

/** Whether tasks of this queue are for the worker, and may start. */
export function servesQueue({ options, settings }: TakingParts, queue: string): boolean {
  return takesFrom(options.queues, queue) && !settings.of(queue).record.paused;
}

/** Whether the worker would take a task of this type from this queue. */
export function serves(worker: TakingParts, name: string, queue: string): boolean {
  const mayRun = worker.tasks.find(name) !== undefined && !worker.settings.isPaused(name);
  return mayRun && servesQueue(worker, queue);
}

/** When the worker could take a task that waits in a queue which it serves. */
export function whenCouldTake(worker: TakingParts, task: ReadyEntry): "now" | "later" | "never" {
  if (workerObstacle(task, worker)) return "never";
  return worker.taker.obstacleTo(task) ? "later" : "now";
}
