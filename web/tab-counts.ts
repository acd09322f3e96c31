/** The numbers of waiting, scheduled, running and failed tasks, as the pages write them. */
import type { QueueList, TaskTab } from "../src/client/index.ts";

/** The number of tasks in each list that is counted. */
export type TabCounts = Readonly<Partial<Record<TaskTab, string | undefined>>>;

/** A count, with a plus if it is a lower bound. */
export function countText(count = 0, isExact = true): string {
  return `${count.toLocaleString("en")}${isExact ? "" : "+"}`;
}

/** The counts of these queues, whose scheduled and failed tasks add up to `total`. */
export function tabCounts(queues: QueueList["rows"], total: QueueList["total"]): TabCounts {
  const sum = (field: "waiting" | "running") => queues.reduce((all, one) => all + one[field], 0);
  const isRunningExact = queues.every(({ runningExact }) => runningExact);
  return {
    waiting: countText(sum("waiting")),
    running: countText(sum("running"), isRunningExact),
    scheduled: total && countText(total.scheduled, total.scheduledExact),
    failed: total && countText(total.failed, total.failedExact),
  };
}
