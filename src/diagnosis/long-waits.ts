/** Decides whether a group of tasks has waited for long enough to be a finding. */
import type { WhyReason } from "../broker/why/reason.ts";
import { IDLE_MS, LIMITED_MS, type Rule } from "../broker/why/rules.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { openLimits } from "../task/records/index-entries.ts";
import type { Scene } from "./finding.ts";

interface Waiting {
  readonly reason: WhyReason;
  readonly first: string;
  readonly names: readonly string[];
  readonly since?: Date;
  readonly idle?: boolean;
  readonly isQueueLimited?: boolean;
}

/** Always true of a stall. A limit may hold a task for its `warnAfter`, or else an hour. */
export async function hasWaitedTooLong(
  { store, now }: Scene,
  rule: Rule,
  group: Waiting,
): Promise<boolean> {
  const { reason, since, first, idle } = group;
  if (reason.stalled || rule.afterMs === 0 || !since) return true;
  const waitedMs = now - since.getTime();
  if (!rule.isLimit && waitedMs < (idle ? IDLE_MS : rule.afterMs)) return false;
  const task = await readOutline(store, first);
  const isLimited = rule.isLimit || (task && isLetThrough(task, group));
  return !isLimited || waitedMs >= (task?.spec.warnMs ?? LIMITED_MS);
}

/**
 * Whether a limit explains the age of a task, although the limit is not full at this moment: it has
 * just freed a permit, or a rate has let through more tasks than there are slots.
 */
function isLetThrough({ spec, state }: StoredTask, group: Waiting): boolean {
  const { reason, names, isQueueLimited = false } = group;
  const kinds = openLimits(spec, state).map(({ kind }) => kind);
  if (reason.code === "next") return isQueueLimited || kinds.some((kind) => kind !== "ready");
  return reason.code === "places-taken" && names.length === 1 && kinds.includes("starts");
}
