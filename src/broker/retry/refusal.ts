/**
 * The one rule by which a retry or a resolve is refused: its plan has a warning or a caution, and
 * the caller has not forced it. Every entrance comes here before anything is written.
 *
 * The caution about `onFailed` never counts, because hooks must be repeatable. Retries that start
 * no new run do not come here: `acceptCode`, and the early end of a backoff.
 */

import type { Revision } from "../../store/store.ts";
import { RetryRefusedError } from "../../task/failure.ts";
import type { Edit } from "../moves/edit.ts";
import { mayRepeatWork } from "./cautions.ts";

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

/**
 * The error that refuses a plan, or `undefined` if it may be carried out. A dry run returns its
 * plan instead, except by a filter, which has to report what it would skip.
 */
export function retryRefusal(
  action: "retried" | "resolved",
  task: { readonly id: string; readonly revision: Revision },
  plan: Risks,
  { force, dryRun, byFilter }: Pick<Edit, "force" | "dryRun" | "byFilter">,
): RetryRefusedError | undefined {
  if (dryRun && !byFilter) return undefined;
  // Nobody has looked at the tasks that a filter finds, so it cannot force work that may be done.
  const mayBeDone = plan.mayRepeatDoneWork || mayRepeatWork(plan.cautions ?? []);
  const isForced = force && !(byFilter && mayBeDone);
  return isForced || !needsForce(plan) ? undefined : new RetryRefusedError(action, task, plan);
}
