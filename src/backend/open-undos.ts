import type { Store } from "../store/store.ts";
import { tasksBelow } from "../task/read/steps-of.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { hasSteps } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import { takeForgotten } from "../task/steps/forgotten-steps.ts";
import { readRaces } from "../task/steps/step-record.ts";
import { undosIn } from "../task/steps/undo.ts";

const UNDOS_MAX = 100;
/** Most tasks that are read below the workflow. */
const TASKS_MAX = 20_000;

/** The first undos that have not finished. With `partial`, there may be more. */
export interface OpenUndos {
  readonly undos: readonly { readonly task: string; readonly step: string }[];
  readonly partial: boolean;
}

/** The undos that a cancel with `undo: false` would skip, in a task and below it. */
export async function readOpenUndos(store: Store, root: StoredTask): Promise<OpenUndos> {
  let undos = await openUndosOf(store, root);
  let read = 0;
  const isCut = () => undos.length > UNDOS_MAX || read > TASKS_MAX;
  for await (const { task } of hasSteps(root.state) ? tasksBelow(store, root.id) : []) {
    read += 1;
    if (isCut()) break;
    undos = undos.concat(await openUndosOf(store, task));
  }
  return { undos: undos.slice(0, UNDOS_MAX), partial: isCut() };
}

/** The undos of one task that have not finished, the newest first. */
async function openUndosOf(store: Store, { id, spec, state }: StoredTask) {
  if (!state?.undo || isFinal(state.state)) return [];
  const records = new Map((await readRaces(store, id)).steps);
  takeForgotten(spec, records);
  return [...undosIn(records)]
    .filter(([, { record }]) => !record.done)
    .sort(([, one], [, other]) => other.created - one.created)
    .map(([key, { record }]) => ({ task: id, step: record.name ?? key }));
}
