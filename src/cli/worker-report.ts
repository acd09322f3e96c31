/** Logs why `etask worker --until-empty` exits, and which tasks it leaves. */

import type { Logger } from "pino";
import type { QueueView, WorkerReport } from "../index.ts";

/** Logs nothing for a worker that was told to stop. */
export function logWorkerReport(log: Logger, { reason, left }: WorkerReport): void {
  if (!left) return;
  for (const view of left) log.info(`left in queue ${view.queue}: ${countsOf(view)}`);
  if (reason === "no-beat") {
    log.warn(
      { reason },
      "tasks or schedules are due, but no Beat has acted; omit --no-beat, or run etask doctor",
    );
  } else if (reason === "stalled") {
    log.error({ reason }, "tasks are ready, but none has started for 20s; run etask doctor");
  } else {
    log.info({ reason }, left.length > 0 ? "nothing more to take" : "its queues are empty");
  }
}

/** For example `2 waiting (paused), 10000+ scheduled`. */
function countsOf(view: QueueView): string {
  const count = (tasks: number, isExact: boolean, state: string) =>
    tasks > 0 ? [`${tasks}${isExact ? "" : "+"} ${state}`] : [];
  return [
    ...count(view.waiting, true, view.paused || view.onlyPaused ? "waiting (paused)" : "waiting"),
    ...count(view.scheduled, view.scheduledExact, "scheduled"),
    ...count(view.running, view.runningExact, "running in other workers"),
    ...count(view.failed, view.failedExact, "failed"),
  ].join(", ");
}
