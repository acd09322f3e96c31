/** How far a task is, by recorded facts: a percentage that is no estimate, and its step. */
import { CANVAS } from "../../base/values/canvas-names.ts";
import type { ShownProgress, TaskAnswer } from "../../client/contract.ts";
import type { TaskFailure, TaskView } from "../../index.ts";
import type { Store } from "../../store/store.ts";
import { STEPS_PERCENT_MAX } from "../../task/attempts/progress.ts";
import { readOutline } from "../../task/read/outline.ts";
import { hasTaskEnded, type StoredTask } from "../../task/read/task-reader.ts";
import { estimateIn, viewOf } from "../../task/read/view.ts";
import { awaitedChildren, childName } from "../../task/steps/awaited-children.ts";
import { readHistoryNotes } from "../../task/steps/step-record.ts";
import type { ViewDeps } from "./view.ts";

/** The most tasks that {@link readStepPercents} reads. */
const STEPS_READ_MAX = 8;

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

/**
 * The percentages of the child tasks that a sleeping workflow waits for. A child without one is
 * followed to its own steps. The tasks of a map are left out, because the workflow's counts them.
 */
export async function readStepPercents(
  { store, redact }: Pick<ViewDeps, "store" | "redact">,
  workflow: StoredTask,
): Promise<Pick<TaskAnswer, "stepPercents">> {
  const stepsOf = (parent: StoredTask, path: readonly string[]) =>
    awaitedChildren(parent).map((id) => ({ id, path: [...path, childName(parent, id)] }));
  const steps = stepsOf(workflow, []);
  const stepPercents: { step: string; percent: number }[] = [];
  // The loop also visits the steps that it appends.
  for (const [index, { id, path }] of steps.entries()) {
    if (index === STEPS_READ_MAX) break;
    const child = await readOutline(store, id);
    if (!child || hasTaskEnded(child)) continue;
    const percent = percentOf(viewOf(child), redact(viewOf(child)));
    if (percent === undefined) steps.push(...stepsOf(child, path));
    else stepPercents.push({ step: path.join(" › "), percent });
  }
  return stepPercents.length > 0 ? { stepPercents } : {};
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
