/**
 * Tells the reader of `why` about `cancel --no-undo`, if a workflow's undos cannot finish. A
 * cancelled workflow ends only after its undos have run, so an ordinary cancel cannot end it while,
 * for example, no worker has its code.
 */

import type { Store } from "../../store/store.ts";
import { leftoverTasks } from "../../task/read/leftover-tasks.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { cancelsSteps } from "../../task/steps/undo.ts";
import { because, type WhyCode, type WhyReason, withDetails, withStep } from "./reason.ts";
import { TASK_STEPS } from "./task-steps.ts";

/** Most descendants of the workflow that are read. */
const READ_MAX = 1_000;
/** Most descendants whose reasons are computed. */
const EXPLAINED_MAX = 5;

/** What holds up undos that are due. */
const OBSTACLES: readonly WhyCode[] = [
  "unknown-kind",
  "replay-failed",
  "no-worker",
  "paused",
  "type-paused",
  "limit-paused",
  "key-missing",
  "retry-later",
];

/**
 * Returns the hint if the undos of `task` or of one of its descendants are blocked. `reasons` are
 * those already found for `task`, and `explain` finds the reasons of a descendant.
 */
export async function whyUndoBlocked(
  store: Store,
  task: StoredTask,
  reasons: readonly WhyReason[],
  explain: (task: StoredTask) => Promise<readonly WhyReason[]>,
): Promise<readonly WhyReason[]> {
  const { id, state } = task;
  if (isBlocked(task, reasons)) return [noUndoHint(id, "Its undos")];
  if (!state || !hasSteps(state) || !cancelsSteps(state)) return [];
  let explained = 0;
  for await (const step of leftoverTasks(store, id, READ_MAX)) {
    if (!isUndoing(step.state)) continue;
    // Only the step is cancelled, so that the undos above it still run.
    if (isBlocked(step, await explain(step))) {
      return [noUndoHint(step.id, `The undos of its step ${step.id}`)];
    }
    explained += 1;
    if (explained === EXPLAINED_MAX) break;
  }
  return [];
}

/** Whether a workflow has begun to undo its steps, and cannot go on. */
function isBlocked({ state }: StoredTask, reasons: readonly WhyReason[]): boolean {
  if (!state?.undo || isFinal(state.state) || !isUndoing(state)) return false;
  const hasObstacle = reasons.some(({ code }) => OBSTACLES.includes(code));
  return hasObstacle || state.asleep?.failing !== undefined;
}

/** Skipping undos leaves work in place, so the command only shows the steps. */
function noUndoHint(id: string, subject: string): WhyReason {
  const reason = because("undo", `${subject} cannot finish at present`, `etask tasks tree ${id}`);
  const usage = `A cancel of ${id} with --no-undo ends it without undoing them`;
  return withDetails(withStep(reason, TASK_STEPS.skipUndos(id)), [], usage);
}
