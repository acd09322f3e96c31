/** Counts what has really happened in a world, because a refused operation shows little. */
import { isFinal } from "../../src/task/records/state.ts";
import { beginsUndo, type TaskStep, undoes } from "../oracle/task-step.ts";
import type { Diary } from "./diary.ts";
import type { Lineage, RevisionChanges } from "./lineage.ts";

/** Counts the new runs and the undos of one revision. */
export function tally(changes: RevisionChanges, lineage: Lineage, diary: Diary): void {
  for (const run of changes.runs) {
    const way = wayOf(run, changes, lineage, diary);
    diary.count(way);
    if (lineage.below(run.id).some((id) => lineage.isOpen(id))) diary.count("run beside old work");
  }
  for (const { id, before, next } of changes.steps) {
    if (beginsUndo(before, next)) diary.count(id.includes("/") ? "nested undo" : "undo");
    if (next && isFinal(next.state) && undoes(next)) diary.count("failed undo");
  }
}

function wayOf(
  { id, before, task }: TaskStep,
  changes: RevisionChanges,
  lineage: Lineage,
  diary: Diary,
): string {
  if (before?.state === "running") {
    return diary.loops.has(`${id}@${lineage.fenceOf(id)}`) ? "again" : "restart by the worker";
  }
  if (task.spec?.parent) return "retry by the parent";
  if (changes.events.some(({ key }) => key.endsWith("~start/input")))
    return "restart by the caller";
  const isRestart = (task.spec?.signalsRead ?? -1) !== (changes.specs.get(id)?.signalsRead ?? -1);
  return isRestart && task.spec?.signalsRead !== undefined ? "restart by the Beat" : "manual retry";
}
