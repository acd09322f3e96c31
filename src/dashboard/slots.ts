/** How many of a worker's slots the dashboard shows as used. */
import type { WorkerView } from "../broker/queues/worker-view.ts";

/**
 * Workflows that wait for their steps count as running, but use no slot. Their number is a few
 * seconds old, so the difference can be too high or too low.
 */
export function slotsInUse(worker: Pick<WorkerView, "running" | "awake" | "concurrency">): number {
  const { running, awake = 0, concurrency } = worker;
  return Math.min(concurrency, Math.max(0, running - awake));
}
