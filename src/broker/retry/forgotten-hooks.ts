/**
 * Finds the `onFailed` hooks of child tasks whose steps a new run discards and starts afresh.
 *
 * Such a hook must not run beside the new step, so the run waits for it (`deferral.ts`). After a
 * retry the failure no longer counts, and the hook is cancelled. After `again` or a restart for a
 * signal the failure stands, and the hook runs to its end.
 *
 * No record lists these hooks, because a map may have thousands. They follow from the run's spec
 * and the states of the failed tasks, which stay until the run removes them.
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
import { type LastRun, type NextRun, type NextRunFacts, nextRun, type Way } from "./next-run.ts";
import { awaitedHooks } from "./stop-hooks.ts";

/** A task of a forgotten step, with the hooks of it that the run waits for. */
export interface ForgottenFailure {
  readonly task: StoredTask;
  readonly hooks: readonly StoredTask[];
  /** A retry has forgotten the step, so the hooks are to be cancelled. */
  readonly isTakenBack: boolean;
}

/** What a run waits for among the tasks of its forgotten steps. */
export interface ForgottenWork {
  readonly failures: readonly ForgottenFailure[];
  /** A task that has not ended, and so may still get a hook. */
  readonly open?: StoredTask;
}

/** The next run of a workflow, deferred if it has to wait for such a hook. */
export async function nextRunAfterHooks(
  store: Store,
  last: LastRun,
  way: Way,
  facts: NextRunFacts,
): Promise<NextRun> {
  const run = nextRun(last, way, facts);
  if (isDeferred(run.state)) return run;
  const { failures, open } = await forgottenWork(store, run.spec, 1);
  if (open) return nextRun(last, way, { ...facts, hasOpenSteps: true });
  const [failure] = failures;
  return failure ? nextRun(last, way, { ...facts, hookedStep: failure.task.id }) : run;
}

/** Up to `most` failures for whose hooks the run with this spec waits. */
export async function forgottenWork(
  store: Store,
  run: SpecRecord,
  most: number,
): Promise<ForgottenWork> {
  const failures: ForgottenFailure[] = [];
  // A task without a round has forgotten nothing.
  if (run.round === undefined) return { failures };
  for await (const below of tasksBelow(store, run.id)) {
    const { task } = below;
    const hasEnded = stepEnded(below);
    if (hasEnded && !task.state?.hooks) continue;
    const key = await stepAbove(store, run.id, task);
    if (!isForgotten(run, key)) continue;
    if (!hasEnded) return { failures, open: outlineOf(task) };
    const hooks = await awaitedHooks(store, task, run.byHook);
    const failure = { task: outlineOf(task), hooks, isTakenBack: isForgottenByRetry(run, key) };
    if (hooks.length > 0 && failures.push(failure) >= most) break;
  }
  return { failures };
}

/** The key of the step of workflow `id` that has started this task, or a task above it. */
async function stepAbove(store: Store, id: string, task: StoredTask): Promise<string> {
  const [child = task.id] = tasksBetween(id, task.id);
  const own = child.slice(id.length + 1);
  const record = await store.get(recordKey(id, own));
  return stepOfTask(own, new Set(record ? [own] : []));
}
