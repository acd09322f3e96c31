/**
 * Presents a workflow's undos as steps, for `task-tree.ts`. An *undo* is the compensation that a
 * step has registered, such as a refund for a charge. It is shown as the step "undo of charge".
 */
import type { TaskFailure } from "../task/failure.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import type { StepRecord, StoredStep } from "../task/steps/step-record.ts";
import { hasSkippedUndos, isUndoInDoubt, isUndoOwed, undosIn } from "../task/steps/undo.ts";

const CUT_OFF: TaskFailure = {
  name: "NotUndone",
  message: "The step was stopped without a result. Check manually what it has done.",
};

const SKIPPED: TaskFailure = {
  name: "UndoSkipped",
  message: "The undo did not run, because the task was cancelled without undos.",
};

const IN_DOUBT: TaskFailure = {
  name: "UndoInDoubt",
  message: "The undo had begun when the task was cancelled. Check manually what it has done.",
};

/**
 * Returns the undos that have run, are due or were skipped, in the order in which they run. An undo
 * that was only registered, or turned out to be needless, is left out.
 */
export function undosAsSteps(
  { spec, state }: StoredTask,
  racesAndUndos: ReadonlyMap<string, StoredStep>,
  steps: ReadonlyMap<string, StoredStep>,
): { undoes: string; step: StoredStep }[] {
  const areSkipped = hasSkippedUndos(state);
  // An undo that would not have run anyway does not count as skipped.
  const applies = ([key, { record }]: [string, StoredStep]) =>
    !areSkipped || record.done || isUndoOwed(record, steps.get(key)?.record);
  const undos = [...undosIn(racesAndUndos)].filter(applies).map(([, undo]) => undo);
  const lastChangeAt = Math.max(spec.ending?.at ?? 0, ...undos.map(({ record }) => record.at));
  // An unfinished undo is due if the task is rolling back (`ending`), or it has a next try.
  const isShown = ({ record }: StoredStep) =>
    record.done ? record.result !== "needless" : areSkipped || (spec.ending ?? record.until);
  // Finished undos come first, as they ended. The others follow, the last registered one first.
  const rank = ({ record, revision, created }: StoredStep) =>
    record.done ? revision : Number.MAX_SAFE_INTEGER - created;
  /** The fields that make an undo look like a failed, a finished or an open step. */
  const statusOf = (undo: StepRecord): Partial<StepRecord> => {
    if (state && isUndoInDoubt(undo, state)) return { done: 1, at: state.at, error: IN_DOUBT };
    if (undo.done) return undo.result === "cut-off" ? { error: CUT_OFF } : {};
    if (state && areSkipped) return { done: 1, at: state.at, error: SKIPPED };
    return { since: lastChangeAt };
  };
  const shown = undos.filter(isShown).sort((one, other) => rank(one) - rank(other));
  return shown.map((undo) => {
    const { name: undoes = "" } = undo.record;
    const record = { ...undo.record, name: `undo of ${undoes}`, ...statusOf(undo.record) };
    return { undoes, step: { ...undo, record } };
  });
}
