import type { UndosAnswer } from "../../client/tree-answer.ts";
import type { Store } from "../../store/store.ts";
import { requireId } from "../../task/keys/names.ts";
import { locateTask } from "../../task/read/locate-task.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { takeForgotten } from "../../task/steps/forgotten-steps.ts";
import { readRaces } from "../../task/steps/step-record.ts";
import { undosIn } from "../../task/steps/undo.ts";
import { NotFound } from "../refusal.ts";
import { momentOf, type View } from "./view.ts";

const UNDOS_MAX = 100;
/** Most tasks that are read below the workflow. */
const TASKS_MAX = 20_000;

/** `GET api/undos?id=` */
export const UNDOS: View = {
  right: "read",
  read: async ({ app, query, now }) => {
    const id = requireId(query.get("id") ?? "");
    const { value: task } = await locateTask(app.services, id, readTask);
    if (!task) throw new NotFound(`There is no task ${id}.`);
    return {
      ...(await openUndosInTree(app.services.store, task)),
      ...momentOf({ revision: task.readRevision, now }),
    } satisfies UndosAnswer;
  },
};

async function openUndosInTree(store: Store, root: StoredTask) {
  let undos = await openUndosOf(store, root);
  let read = 0;
  const isCut = () => undos.length > UNDOS_MAX || read > TASKS_MAX;
  const since = root.readRevision;
  for await (const { task } of hasSteps(root.state) ? tasksBelow(store, root.id, { since }) : []) {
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
