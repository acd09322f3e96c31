/**
 * Decides whether a group of waiting tasks has waited long enough for a health warning. The `Rule`
 * of its reason has a threshold (`afterMs`). Tasks that wait for a limit, or for idle capacity, are
 * expected to wait, and get a longer time.
 */
import { readLimit } from "../broker/limits/limit-settings.ts";
import { loweredByHand } from "../broker/limits/lowered.ts";
import { waitsForParty } from "../broker/why/party-waits.ts";
import type { WhyReason } from "../broker/why/reason.ts";
import { BACKLOG_MS, IDLE_MS, LIMITED_MS, type Rule } from "../broker/why/rules.ts";
import type { Store } from "../store/store.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { limitsToPass } from "../task/records/index-entries.ts";
import type { CheckContext } from "./finding.ts";
import type { Group } from "./task-groups.ts";

/**
 * A stalled group is always reported. A group held by a limit is reported after its first task's
 * `warnAfter`, or else after an hour, but like any other backlog if a person has lowered the limit.
 * A wait for a third party is never reported.
 */
export async function hasWaitedTooLong(
  { store, now }: CheckContext,
  rule: Rule,
  group: Group,
): Promise<boolean> {
  const { reason, since, first, idle } = group;
  if (reason.stalled || rule.afterMs === 0 || !since) return true;
  const waitedMs = now - since.getTime();
  const isWithinRule = waitedMs < (idle ? IDLE_MS : rule.afterMs);
  if (isWithinRule && !rule.isLimit) return false;
  const task = await readOutline(store, first);
  if (task && waitsForParty(task, reason)) return false;
  const isLimited = rule.isLimit || (task && wasDelayedByLimit(task, group));
  if (!isLimited || waitedMs >= (task?.spec.warnMs ?? LIMITED_MS)) return true;
  if (!task || waitedMs < (idle ? IDLE_MS : BACKLOG_MS)) return false;
  return hasLoweredLimit(store, task, reason);
}

/** Whether a person has lowered the limit that holds the task, or else any of its limits. */
async function hasLoweredLimit(store: Store, { spec, state }: StoredTask, reason: WhyReason) {
  if (reason.code !== "limit" && reason.code !== "next") return false;
  for (const limit of limitsToPass(spec, state)) {
    if (reason.limit && reason.limit.name !== limit.name) continue;
    if (loweredByHand((await readLimit(store, limit.name)).settings, limit)) return true;
  }
  return false;
}

/** Whether a limit explains the age of a task, although the limit is not full at this moment. */
function wasDelayedByLimit({ spec, state }: StoredTask, group: Group): boolean {
  const { reason, names, isQueueLimited = false } = group;
  const kinds = limitsToPass(spec, state).map(({ kind }) => kind);
  // It is next in line because a permit has just been freed. A `ready` limit has no permits.
  if (reason.code === "next") return isQueueLimited || kinds.some((kind) => kind !== "ready");
  // All slots are taken because a rate limit (`starts`) has let more tasks through than fit. Only
  // in a group of one type does the first task stand for the others.
  return reason.code === "places-taken" && names.length === 1 && kinds.includes("starts");
}
