/**
 * Makes the next run of a workflow wait for the `onFailed` hooks of its old child tasks.
 *
 * A new run "forgets" a step by discarding its record, so that the step runs again. If the step's
 * child task had failed, its hook may not have ended yet. The hook must not run beside the new
 * step, so the run is deferred until the hook has ended (`deferral.ts`). After a manual retry the
 * old failure no longer counts, so the hook is cancelled. After `again()` or a restart for a signal
 * the failure stands, so the hook runs to its end.
 *
 * No record lists these hooks, because a map may have thousands. They are found by scanning the
 * workflow's descendants, whose states stay in the store until the new run removes them.
 */

import type { Store } from "../../store/store.ts";
import { recordKey } from "../../task/keys/step-keys.ts";
import { outlineOf } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { isDeferred } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { stepEnded } from "../../task/removal/belongings.ts";
import { tasksBetween } from "../../task/steps/above.ts";
import { isForgotten, isForgottenByRetry, stepOfTask } from "../../task/steps/forgotten-steps.ts";
import {
  type LastRun,
  type NextRun,
  type NextRunContext,
  nextRun,
  type RunCause,
} from "./next-run.ts";
import { awaitedHooks } from "./stop-hooks.ts";

/** A failed task of a forgotten step, with those of its hooks that the new run waits for. */
export interface ForgottenFailure {
  readonly task: StoredTask;
  readonly hooks: readonly StoredTask[];
  /** True if a manual retry has forgotten the step, so that the hooks must be cancelled. */
  readonly isRetried: boolean;
}

/** What a run waits for among the tasks of its forgotten steps. */
export interface ForgottenWork {
  readonly failures: readonly ForgottenFailure[];
  /** A task that has not ended, and so may still get a hook. */
  readonly open?: StoredTask;
}

/**
 * Builds the next run of a workflow with `nextRun`. If a forgotten step still has an open task or
 * hook, builds the run a second time as a deferred one.
 */
export async function nextRunAfterHooks(
  store: Store,
  last: LastRun,
  cause: RunCause,
  context: NextRunContext,
): Promise<NextRun> {
  const run = nextRun(last, cause, context);
  if (isDeferred(run.state)) return run;
  const { failures, open } = await forgottenWork(store, run.spec, 1);
  if (open) return nextRun(last, cause, { ...context, hasOpenSteps: true });
  const [failure] = failures;
  return failure ? nextRun(last, cause, { ...context, childWithOpenHook: failure.task.id }) : run;
}

/**
 * Scans the descendants of the workflow with this new `spec`, for failed tasks of forgotten
 * steps with open hooks. Stops after `maxFailures` of them, or at the first task of a forgotten
 * step that has not ended.
 */
export async function forgottenWork(
  store: Store,
  spec: SpecRecord,
  maxFailures: number,
): Promise<ForgottenWork> {
  const failures: ForgottenFailure[] = [];
  // A spec without a `round` has forgotten no steps.
  if (spec.round === undefined) return { failures };
  for await (const descendant of tasksBelow(store, spec.id)) {
    const { task } = descendant;
    const hasEnded = stepEnded(descendant);
    if (hasEnded && !task.state?.hooks) continue;
    const key = await stepOfDescendant(store, spec.id, task);
    if (!isForgotten(spec, key)) continue;
    if (!hasEnded) return { failures, open: outlineOf(task) };
    // A hook that has made the retry itself (`byHook`) is not waited for.
    const hooks = await awaitedHooks(store, task, spec.byHook);
    if (hooks.length === 0) continue;
    failures.push({ task: outlineOf(task), hooks, isRetried: isForgottenByRetry(spec, key) });
    if (failures.length >= maxFailures) break;
  }
  return { failures };
}

/** The key of the step of workflow `id` that has started `task` or one of its ancestors. */
async function stepOfDescendant(store: Store, id: string, task: StoredTask): Promise<string> {
  // A child's id is `{workflow id}/{suffix}`. The suffix is the step's key if a step record has
  // that key. Otherwise the child is a task of a map, and `stepOfTask` finds the map's key.
  const [child = task.id] = tasksBetween(id, task.id);
  const idSuffix = child.slice(id.length + 1);
  const record = await store.get(recordKey(id, idSuffix));
  const recordedKeys = new Set(record ? [idSuffix] : []);
  return stepOfTask(idSuffix, recordedKeys);
}
