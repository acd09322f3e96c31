/**
 * The one rule by which a retry or a resolve is refused: its plan has a warning or a caution, and
 * the caller has neither forced it nor accepted each warning. Every entrance comes here before
 * anything is written.
 *
 * The caution about `onFailed` never counts, because hooks must be repeatable. Retries that start
 * no new run do not come here: `acceptCode`, and the early end of a backoff.
 */

import type { Revision } from "../../store/store.ts";
import { RetryRefusedError } from "../../task/failure.ts";
import type { Edit } from "../moves/edit.ts";
import { mayRepeatWork } from "./cautions.ts";
import { warningKey } from "./skipped.ts";

/** What a plan asks a person to check. */
export interface Risks {
  readonly warnings: readonly string[];
  readonly cautions?: readonly string[];
  /** One of the warnings is about work that runs again although it may be done. */
  readonly mayRepeatDoneWork?: boolean;
}

/** The options by which a retry of many tasks leaves out some of them. */
export interface Skips {
  readonly skipWarnings?: boolean | undefined;
  readonly skipCautions?: boolean | undefined;
}

/** Whether a plan has a warning or caution of a kind that `skips` names. */
export function isSkipped({ warnings, cautions = [] }: Risks, skips: Skips): boolean {
  if (skips.skipCautions && mayRepeatWork(cautions)) return true;
  return skips.skipWarnings === true && warnings.length > 0;
}

/** Whether a retry with this plan must be forced. */
export function needsForce(plan: Risks): boolean {
  return isSkipped(plan, { skipWarnings: true, skipCautions: true });
}

/** Whether a plan repeats work that may be done. Such a retry can be forced only by id. */
export function mayBeDone({ mayRepeatDoneWork = false, cautions = [] }: Risks): boolean {
  return mayRepeatDoneWork || mayRepeatWork(cautions);
}

/** Whether the plan of task `id` has nothing to check but warnings with the `accepted` keys. */
export function isAccepted(id: string, plan: Risks, accepted: readonly string[] = []): boolean {
  return !mayBeDone(plan) && plan.warnings.every((text) => accepted.includes(warningKey(id, text)));
}

/**
 * The error that refuses a plan, or `undefined` if it may be carried out. A dry run returns its
 * plan instead, except by a filter, which has to report what it would skip.
 */
export function retryRefusal(
  action: "retried" | "resolved",
  task: { readonly id: string; readonly revision: Revision },
  plan: Risks,
  { force, dryRun, byFilter, accepted }: Pick<Edit, "force" | "dryRun" | "byFilter" | "accepted">,
): RetryRefusedError | undefined {
  if (dryRun && !byFilter) return undefined;
  // Nobody has looked at the tasks that a filter finds, so it cannot force work that may be done.
  const isForced = force && !(byFilter && mayBeDone(plan));
  if (isForced || isAccepted(task.id, plan, accepted)) return undefined;
  return new RetryRefusedError(action, task, { ...plan, mayBeDone: mayBeDone(plan) });
}
