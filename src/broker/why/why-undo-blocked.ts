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
import { isPaused } from "../../task/steps/paused.ts";
import { readHistoryNotes } from "../../task/steps/step-record.ts";
import { cancelsSteps } from "../../task/steps/undo.ts";
import { because, type WhyCode, type WhyReason, withDetails, withStep } from "./reason.ts";
import { TASK_STEPS } from "./task-steps.ts";

/** Most descendants of the workflow that are read. */
const READ_MAX = 1_000;
/** Most descendants whose reasons are computed. */
const EXPLAINED_MAX = 5;

/** The code of the undos is missing or broken, so they could not run after a cancel either. */
const NO_CODE: readonly WhyCode[] = ["unknown-kind", "replay-failed"];
/** What holds up undos that are due. */
const OBSTACLES: readonly WhyCode[] = [
  ...NO_CODE,
  "no-worker",
  "paused",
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
  if (isBlocked(task, reasons) && !(await getsToUndos(store, task))) {
    return [noUndoHint(id, "Its undos")];
  }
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

/** Whether an open workflow has undos that cannot run now, or could not run after a cancel. */
function isBlocked({ state }: StoredTask, reasons: readonly WhyReason[]): boolean {
  if (!state?.undo || isFinal(state.state)) return false;
  const hasAny = (codes: readonly WhyCode[]) => reasons.some(({ code }) => codes.includes(code));
  if (!isUndoing(state)) return hasAny(NO_CODE);
  return state.asleep?.failing !== undefined || hasAny(OBSTACLES);
}

/** Whether a workflow was paused after its handler had requested every step that has an undo. */
async function getsToUndos(store: Store, { id, state }: StoredTask): Promise<boolean> {
  if (!isPaused(state) || isUndoing(state)) return false;
  // Should misuse keep a cancel from its undos after all, the hint comes then.
  if (state?.error?.code === "STEP_MISUSED") return true;
  const { diverged } = await readHistoryNotes(store, id);
  const isCurrent = diverged?.is === "path" && diverged.takenAt === state?.takenAt;
  return isCurrent && diverged.undosAtRisk.length === 0;
}

/** Skipping undos leaves work in place, so the command only shows the steps. */
function noUndoHint(id: string, subject: string): WhyReason {
  const reason = because("undo", `${subject} cannot finish at present`, `etask tasks tree ${id}`);
  const usage = `A cancel of ${id} with --no-undo ends it without undoing them`;
  return withDetails(withStep(reason, TASK_STEPS.skipUndos(id)), [], usage);
}
