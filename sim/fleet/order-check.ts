/** Checks that a node begins its tasks in order, in a world without faults or priorities: A8. */
import type { Journal, MethodRun } from "./journal.ts";
import { mayRunOn, namesNode } from "./tasks.ts";

/**
 * A task that joined the waitlist later than this may be passed by a call that is being admitted.
 */
const ADMISSION_MS = 50;

/** Starts the check. Tasks are enqueued one after another, with ids that sort. */
export function checkOrder(journal: Journal): void {
  /** By task, since when it waits for an agent. */
  const inWaitlist = new Map<string, number>();
  journal.events.on("change", ({ id, next }) => {
    if (next?.state === "scheduled" && next.calls)
      inWaitlist.set(id, inWaitlist.get(id) ?? journal.now);
    else inWaitlist.delete(id);
  });
  journal.events.on("begin", ({ id, node }: MethodRun) => {
    for (const task of journal.openTasks()) {
      if (task.id >= id || journal.runs.some((run) => run.id === task.id)) continue;
      // A task with labels that is on its way may be going to another node.
      const waits = (inWaitlist.get(task.id) ?? Infinity) < journal.now - ADMISSION_MS;
      if (namesNode(task, node) || (waits && mayRunOn(task, node))) {
        journal.fail("A8", id, `it begins on ${node} before ${task.id}`);
      }
    }
  });
}
