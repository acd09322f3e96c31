/**
 * Tells the dashboard which undos (compensations of steps) of a workflow are still open. `right` is
 * the permission that the route needs, and `momentOf` adds the revision and time of the data.
 */

import { readOpenUndos } from "../../backend/open-undos.ts";
import type { UndosAnswer } from "../../client/tree-answer.ts";
import { requireId } from "../../task/keys/names.ts";
import { locateTask } from "../../task/read/locate-task.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { NotFound } from "../refusal.ts";
import { momentOf, type View } from "./view.ts";

/** `GET api/undos?id=` */
export const UNDOS: View = {
  right: "read",
  read: async ({ app, query, now }) => {
    const id = requireId(query.get("id") ?? "");
    const { value: task } = await locateTask(app.services, id, readTask);
    if (!task) throw new NotFound(`There is no task ${id}.`);
    return {
      ...(await readOpenUndos(app.services.store, task)),
      ...momentOf({ revision: task.readRevision, now }),
    } satisfies UndosAnswer;
  },
};
