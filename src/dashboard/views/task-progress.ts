/** How far a task is, by recorded facts: a percentage that is no estimate, and its step. */
import { CANVAS } from "../../base/values/canvas-names.ts";
import type { ShownProgress } from "../../client/contract.ts";
import type { TaskFailure, TaskView } from "../../index.ts";
import type { Store } from "../../store/store.ts";
import { STEPS_PERCENT_MAX } from "../../task/attempts/progress.ts";
import { estimateIn } from "../../task/read/view.ts";
import { readHistoryNotes } from "../../task/steps/step-record.ts";

/** `redacted` is what the user may see of `view`. */
export function shownProgressOf(view: TaskView, redacted: TaskView): ShownProgress {
  const [shownPercent, step] = [percentOf(view, redacted), stepOf(redacted)];
  return { ...(shownPercent !== undefined && { shownPercent }), ...(step && { step }) };
}

/** Whether the percentage of a task counts only the steps that it has requested so far. */
export function hasEstimate({ name, progress }: TaskView): boolean {
  return name !== CANVAS && estimateIn(progress) !== undefined;
}

/** The step at which a divergence has paused a workflow. Only then is a record read. */
export async function readPausedStep(
  store: Store,
  { id, paused, error, startedAt }: TaskView,
): Promise<Pick<ShownProgress, "step">> {
  if (!paused || error?.code !== "REPLAY_DIVERGED") return {};
  const { diverged } = await readHistoryNotes(store, id);
  // The note counts only if the last attempt has written it.
  if (!diverged || diverged.takenAt !== startedAt?.getTime()) return {};
  return { step: diverged.is === "path" ? diverged.recorded : diverged.name };
}

function percentOf(view: TaskView, { progress }: TaskView): number | undefined {
  if (!progress || view.state === "succeeded" || view.stopping) return undefined;
  if (!hasEstimate(view)) return progress.percent;
  const maps = estimateIn(view.progress)?.maps;
  // The counts are not updated when a workflow stops, so their maps may have ended since.
  if (!maps || view.finishedAt || view.paused || view.undoing) return undefined;
  return Math.min((100 * maps.ended) / maps.total, STEPS_PERCENT_MAX);
}

function stepOf({ asleep, awake, waitsFor, state, error }: TaskView): string | undefined {
  if (asleep || awake) return waitsFor;
  return state === "failed" ? failedSteps(error).join(" › ") : undefined;
}

/** The steps that have passed on an error, the outermost first. */
function failedSteps(error: TaskFailure | undefined): string[] {
  if (!error) return [];
  const own = error.code === "STEP_FAILED" && error.step !== undefined ? [error.step] : [];
  return [...own, ...failedSteps(error.cause)];
}
