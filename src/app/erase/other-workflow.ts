/**
 * Writes the advice in the report of `app.erase` for a task that has the tag, but is a step of a
 * workflow without it. Such a task is not erased, because its workflow may also serve others, such
 * as other customers. The advice says how to get rid of the workflow, and what else that would
 * affect.
 */

import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import { readOutline } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { isFinal } from "../../task/records/state.ts";
import type { LeftAdvice } from "./report.ts";

/** The tags of at most this many of the workflow's tasks are read. */
const STEPS_MAX = 200;

/**
 * Returns the advice and a command for the workflow `id`. The text names the tags other than `tag`
 * that a cancel or the removal of the workflow would affect.
 */
export async function otherWorkflowAdvice(
  store: Store,
  id: string,
  tag: string,
): Promise<LeftAdvice> {
  const { spec, state } = (await readOutline(store, id)) ?? {};
  const tags = new Set(spec?.tags);
  let read = 0;
  for await (const { task } of tasksBelow(store, id)) {
    for (const each of task.spec.tags ?? []) tags.add(each);
    read += 1;
    if (read === STEPS_MAX) break;
  }
  tags.delete(tag);
  const more = read === STEPS_MAX ? ", and possibly more" : "";
  const otherTagsClause =
    tags.size > 0 ? `, also those with other tags (${firstFew([...tags])}${more})` : "";
  const step = `It is a step of workflow ${id}, which lacks the tag.`;
  const tree = `etask tasks tree ${id}`;
  if (!state || !isFinal(state.state)) {
    const undoes = state?.undo ? " and undo the finished ones" : "";
    const harm = `A cancel would stop all its steps${undoes}${otherTagsClause}`;
    return [`${step} Wait until it has ended, and erase again. ${harm}. To see them:`, tree];
  }
  const removal = `${step} Wait for its retention, or remove it, which deletes all its steps${otherTagsClause}`;
  if (state.state === "succeeded") return [`${removal}:`, `etask tasks remove ${id}`];
  return [`${removal}. None can then be retried or undone, so check them first:`, tree];
}
