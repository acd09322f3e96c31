/** Adds to the reasons of a task what holds up the tasks that it waits for. */
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { HoldUp, HoldUpSearch } from "./hold-up.ts";
import { type WhyReason, withDetails, withRemedy } from "./reason.ts";
import { quotesReason } from "./why-scheduled.ts";

/** Follows full limits to their holders, and a workflow to all of its steps. */
export async function withHoldUps(
  search: HoldUpSearch,
  task: StoredTask,
  reasons: readonly WhyReason[],
): Promise<WhyReason[]> {
  const followed: WhyReason[] = [];
  for (const reason of reasons) {
    const isAsleep = reason.code === "steps" && !task.state?.asleep?.failing;
    const holdUp = await (isAsleep ? search.amongSteps(task) : search.behindLimit(task, reason));
    followed.push(
      holdUp && !quotesReason(reason, holdUp.reason) ? heldUpBy(reason, holdUp) : reason,
    );
  }
  return followed;
}

/** A reason with the cause behind it, and the remedy of that cause. */
export function heldUpBy(reason: WhyReason, { task, reason: cause, blocks }: HoldUp): WhyReason {
  const why = `${cause.text.charAt(0).toLowerCase()}${cause.text.slice(1)}`;
  const explained = withDetails(reason, [`It is held up by task ${task.id}: ${why}`]);
  // A workflow is reported through its steps, and a signal that it waits for remains a way out.
  if (reason.subject?.kind === "signal") return explained;
  const advised = withRemedy(explained, cause.remedy ? cause : `etask tasks why ${task.id}`);
  return blocks && reason.code === "limit" ? { ...advised, stalled: true } : advised;
}
