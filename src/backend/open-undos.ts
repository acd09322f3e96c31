/**
 * Lists the unfinished undos (compensations of steps) of a workflow and its descendants, for the
 * dashboard to show what a cancel with `undo: false` would skip.
 */

import type { Store } from "../store/store.ts";
import { tasksBelow } from "../task/read/steps-of.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { hasSteps } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import { extractForgotten } from "../task/steps/forgotten-steps.ts";
import { readRaces } from "../task/steps/step-record.ts";
import { undosIn } from "../task/steps/undo.ts";

const UNDOS_MAX = 100;
/** The most descendant tasks that are read. */
const TASKS_MAX = 20_000;

/** Returns the undos by task id and step name. `partial` means that there may be more. */
export async function readOpenUndos(
  store: Store,
  root: StoredTask,
): Promise<{ undos: { task: string; step: string }[]; partial: boolean }> {
  let undos = await openUndosOf(store, root);
  let tasksRead = 0;
  const isOverLimit = () => undos.length > UNDOS_MAX || tasksRead > TASKS_MAX;
  for await (const { task } of hasSteps(root.state) ? tasksBelow(store, root.id) : []) {
    tasksRead += 1;
    if (isOverLimit()) break;
    undos = undos.concat(await openUndosOf(store, task));
  }
  return { undos: undos.slice(0, UNDOS_MAX), partial: isOverLimit() };
}

/** The newest first. */
async function openUndosOf(store: Store, { id, spec, state }: StoredTask) {
  if (!state?.undo || isFinal(state.state)) return [];
  // Undo records are stored in the same key range as the records of races.
  const records = new Map((await readRaces(store, id)).steps);
  // Removes the records of steps that were discarded so that they run again.
  extractForgotten(spec, records);
  return [...undosIn(records)]
    .filter(([, { record }]) => !record.done)
    .sort(([, one], [, other]) => other.created - one.created)
    .map(([key, { record }]) => ({ task: id, step: record.name ?? key }));
}
