/**
 * Lists the undos of a workflow that have not finished, for the dashboard to show what a cancel
 * with `undo: false` would skip.
 *
 * An *undo* is the compensation that a step registers, such as a refund for a charge. The list
 * covers the workflow and its descendant tasks, and is cut off for very large workflows.
 */

import type { Store } from "../store/store.ts";
import { tasksBelow } from "../task/read/steps-of.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { hasSteps } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import { takeForgotten } from "../task/steps/forgotten-steps.ts";
import { readRaces } from "../task/steps/step-record.ts";
import { undosIn } from "../task/steps/undo.ts";

/** The most undos that are returned. */
const UNDOS_MAX = 100;
/** The most descendant tasks that are read. */
const TASKS_MAX = 20_000;

/** Unfinished undos, by task id and step name. `partial` means that there may be more. */
export interface OpenUndos {
  readonly undos: readonly { readonly task: string; readonly step: string }[];
  readonly partial: boolean;
}

/** The undos that a cancel with `undo: false` would skip, in a task and below it. */
export async function readOpenUndos(store: Store, root: StoredTask): Promise<OpenUndos> {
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

/** The undos of one task that have not finished, the newest first. */
async function openUndosOf(store: Store, { id, spec, state }: StoredTask) {
  if (!state?.undo || isFinal(state.state)) return [];
  // Undo records are stored in the same key range as the records of races.
  const records = new Map((await readRaces(store, id)).steps);
  // Removes the records of steps that were discarded so that they run again.
  takeForgotten(spec, records);
  return [...undosIn(records)]
    .filter(([, { record }]) => !record.done)
    .sort(([, one], [, other]) => other.created - one.created)
    .map(([key, { record }]) => ({ task: id, step: record.name ?? key }));
}
