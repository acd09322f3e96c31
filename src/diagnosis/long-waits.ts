/**
 * Decides whether a group of waiting tasks has waited long enough for a health warning. The `Rule`
 * of its reason has a threshold (`afterMs`). Tasks that wait for a limit, or for idle capacity, are
 * expected to wait, and get a longer time.
 */
import type { WhyReason } from "../broker/why/reason.ts";
import { IDLE_MS, LIMITED_MS, type Rule } from "../broker/why/rules.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { openLimits } from "../task/records/index-entries.ts";
import type { Scene } from "./finding.ts";

/**
 * Tasks that wait for the same reason. `first` is the id of the first one; `names` are their types.
 */
interface Waiting {
  readonly reason: WhyReason;
  readonly first: string;
  readonly names: readonly string[];
  readonly since?: Date;
  readonly idle?: boolean;
  readonly isQueueLimited?: boolean;
}

/**
 * A stalled group is always reported. A group held by a limit is reported after its first task's
 * `warnAfter`, or else after an hour.
 */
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
  const isLimited = rule.isLimit || (task && wasDelayedByLimit(task, group));
  return !isLimited || waitedMs >= (task?.spec.warnMs ?? LIMITED_MS);
}

/**
 * Whether a limit explains the age of a task, although the limit is not full at this moment: it has
 * just freed a permit, or a rate has let through more tasks than there are slots.
 */
function wasDelayedByLimit({ spec, state }: StoredTask, group: Waiting): boolean {
  const { reason, names, isQueueLimited = false } = group;
  const kinds = openLimits(spec, state).map(({ kind }) => kind);
  if (reason.code === "next") return isQueueLimited || kinds.some((kind) => kind !== "ready");
  return reason.code === "places-taken" && names.length === 1 && kinds.includes("starts");
}
