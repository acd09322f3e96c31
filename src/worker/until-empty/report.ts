import type { QueueView } from "../../broker/queues/queue-view.ts";

/** What `worker.runUntilEmpty()` returns. */
export interface WorkerReport {
  /**
   * Why the worker has stopped:
   *
   * - `empty`: nothing that it could take was ready, or due within 5 s;
   * - `no-beat`: the same, except for delayed tasks or schedules that were due, but that no Beat
   *   handled within 20 s;
   * - `stalled`: a task was ready for it, but did not start within 20 s, as when the store is full;
   * - `stopped`: it was told to stop before that, as by SIGTERM.
   */
  readonly reason: "empty" | "no-beat" | "stalled" | "stopped";
  /**
   * The worker's queues that still have waiting, scheduled, running or failed tasks. `undefined` if
   * it was `stopped`, because nothing is counted then.
   */
  readonly left: readonly QueueView[] | undefined;
}
