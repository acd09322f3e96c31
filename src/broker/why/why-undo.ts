/**
 * Explains for `why` which steps of a failed or cancelled workflow were undone, and which were not.
 * It reads the records of the undos, and lists the steps' names by outcome, as in "Undone: charge.
 * Not undone yet: reserve". Undos are "skipped" if the workflow was cancelled with `undo: false`.
 */
import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { extractForgotten } from "../../task/steps/forgotten-steps.ts";
import { readJournal, readRaces, type StepRecord } from "../../task/steps/step-record.ts";
import {
  hasSkippedUndos,
  hasUndoBegun,
  isUndoInDoubt,
  isUndoOwed,
  undosIn,
} from "../../task/steps/undo.ts";
import { because, type WhyReason } from "./reason.ts";

/** Most tasks below a workflow that are searched for skipped undos. */
const BELOW_MAX = 1_000;

/** What has been undone of a workflow that is ending, or has ended, and what has not. */
export async function whyUndo(store: Store, task: StoredTask): Promise<readonly WhyReason[]> {
  const { id, spec, state } = task;
  const isSkipped = hasSkippedUndos(state) && hasSteps(state);
  // `spec.ending` is set when a workflow begins to undo its steps.
  if (!state || !(spec.ending || isSkipped)) return [];
  const undos = await readUndos(store, task, isSkipped);
  const list = (label: string, matches: (undo: StepRecord) => unknown) => {
    const names = undos.filter(matches).map(({ name = "" }) => name);
    return names.length > 0 ? [`${label}: ${firstFew(names, 5)}`] : [];
  };
  // The cancel that skipped the undos may have interrupted this one.
  const isInDoubt = (undo: StepRecord) => isUndoInDoubt(undo, state);
  const open = isSkipped
    ? [
        ...list("Undos that did not run", (undo) => !undo.done && !hasUndoBegun(undo)),
        ...list("Undos in doubt, so check manually", isInDoubt),
      ]
    : list("Not undone yet", ({ done }) => !done);
  const cause = spec.ending?.cancel ? "was cancelled" : "has failed";
  const text = [
    ...(isFinal(state.state) ? [] : [`It ${cause}, and ends once its steps are undone`]),
    ...list("Undone", ({ result, failure }) => result === "undone" && !failure),
    // An undo that only saves a partial answer counts as done when it gives up, with its `failure`.
    ...list("Partial answers not saved", ({ result, failure }) => result === "undone" && failure),
    ...open,
    ...(isSkipped ? await skippedBelow(store, id) : []),
    ...list("Could not be undone", (undo) => undo.error && !isInDoubt(undo)),
    // The step itself was interrupted, so nobody knows what there is to undo.
    ...list("Stopped without a result, so check manually", ({ result }) => result === "cut-off"),
  ].join(". ");
  return text === "" ? [] : [because("undo", text, `etask tasks tree ${id}`)];
}

async function readUndos(store: Store, { id, spec }: StoredTask, isSkipped: boolean) {
  // Undo records are stored with those of races. `extractForgotten` drops those of discarded steps.
  const undos = undosIn((await readRaces(store, id)).steps);
  extractForgotten(spec, undos);
  if (isSkipped) {
    // An undo that would not have run anyway, given its step's outcome, is not listed as skipped.
    for (const [key, step] of (await readJournal(store, id)).steps) {
      const undo = undos.get(key)?.record;
      if (undo && !undo.done && !isUndoOwed(undo, step.record)) undos.delete(key);
    }
  }
  return [...undos.values()].map(({ record }) => record);
}

/** A sentence that names the descendant workflows whose undos were skipped, if there are any. */
async function skippedBelow(store: Store, id: string): Promise<string[]> {
  const ids: string[] = [];
  let read = 0;
  for await (const { task } of tasksBelow(store, id)) {
    if (hasSkippedUndos(task.state) && task.state?.undo) ids.push(task.id);
    read += 1;
    if (read === BELOW_MAX) break;
  }
  return ids.length > 0 ? [`Child workflows that were not undone: ${firstFew(ids, 5)}`] : [];
}
