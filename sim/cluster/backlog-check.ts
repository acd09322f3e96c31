/** M6: one worker with one slot starts a backlog in order. */
import { readyOrder } from "../../src/task/keys/ready-keys.ts";
import type { Journal } from "./journal.ts";
import type { ClusterPlan } from "./plan.ts";

/** The judge of promises sees the order of takes, but not that in which their handlers start. */
export function checkBacklog(journal: Journal, plan: ClusterPlan): void {
  if (!isBacklogOfOneSlot(plan)) return;
  journal.events.on("start", ({ spec, key }) => {
    const passed = [...journal.waiting.values()].find(
      (left) => left.spec.queue === spec.queue && readyOrder(left.key) < readyOrder(key),
    );
    if (!passed) return;
    journal.fail("M6", passed.spec.id, `it ${journal.describe(passed)} is passed by ${spec.id}`);
  });
}

function isBacklogOfOneSlot({ workers, arrivals, outages = [], restores }: ClusterPlan): boolean {
  const [worker, ...others] = workers;
  if (worker?.concurrency !== 1 || others.length > 0 || outages.length > 0 || restores)
    return false;
  const { joinsAt = 0 } = worker;
  return arrivals.every(
    ({ at, type = "plain", delayMs, failures }) =>
      at < joinsAt && type === "plain" && !delayMs && !failures,
  );
}
