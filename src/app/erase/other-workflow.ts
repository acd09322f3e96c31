/** Advice for a tagged step that is not erased, because its untagged workflow may serve others. */
import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import { readOutline } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { isFinal } from "../../task/records/state.ts";
import type { LeftAdvice } from "./report.ts";

/** Most steps whose tags are read. */
const STEPS_MAX = 200;

/** Names the other tags that a cancel or the removal of the workflow `id` would hit. */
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
  const whose = tags.size > 0 ? `, also those with other tags (${firstFew([...tags])}${more})` : "";
  const step = `It is a step of workflow ${id}, which lacks the tag.`;
  const tree = `etask tasks tree ${id}`;
  if (!state || !isFinal(state.state)) {
    const undoes = state?.undo ? " and undo the finished ones" : "";
    const harm = `A cancel would stop all its steps${undoes}${whose}`;
    return [`${step} Wait until it has ended, and erase again. ${harm}. To see them:`, tree];
  }
  const removal = `${step} Wait for its retention, or remove it, which deletes all its steps${whose}`;
  if (state.state === "succeeded") return [`${removal}:`, `etask tasks remove ${id}`];
  return [`${removal}. None can then be retried or undone, so check them first:`, tree];
}
