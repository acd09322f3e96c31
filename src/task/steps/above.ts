/**
 * Computes the ancestors of a child task without reading them. A worker needs them when it takes
 * the task, because a step must not start once a workflow above it has ended or is being cancelled.
 *
 * A step's id is its parent's id, a slash and a name without a slash. So all ancestors follow from
 * the ids of the parent and of the topmost task (`root`): for the root `a` and the parent `a/b/c`,
 * they are `a`, `a/b` and `a/b/c`.
 */

import { parseTaskKey, taskKey } from "../keys/keyspace.ts";
import { idOfOverKey, treeStopKey } from "../keys/step-keys.ts";
import { isUndoing } from "../records/current.ts";
import type { Counts, ReadyRecord } from "../records/records.ts";

/**
 * Most ancestors that are checked when a step is taken: the topmost and the nearest ones. Few trees
 * are deeper, and the transaction that takes the step can have only so many conditions.
 */
const ANCESTORS_MAX = 12;

/** The ids of a step's ancestors, the topmost first; empty for a task that is not a step. */
export function tasksAbove({ parent }: Pick<ReadyRecord, "parent">): readonly string[] {
  if (!parent) return NONE;
  const { id, root } = parent;
  // compat(data): records of older versions have no `root`, so only the parent is known.
  if (root === undefined || !id.startsWith(`${root}/`)) return [id];
  const above = [root, ...tasksBetween(root, id)];
  return above.length <= ANCESTORS_MAX ? above : [root, ...above.slice(1 - ANCESTORS_MAX)];
}

/** The ancestors whose end or cancel stops a task; none while the task is undoing its steps. */
export function stoppedBy(
  task: Pick<ReadyRecord, "parent">,
  counts: Partial<Counts> | undefined,
): readonly string[] {
  return isUndoing(counts) ? NONE : tasksAbove(task);
}

/**
 * The keys that must be absent for a step to be taken: for each ancestor `over/{id}`, which says
 * that it has ended, and its pending cancel. In a deep tree not all cancel keys fit into the
 * transaction, so the cancel of some ancestors takes effect only once they have ended.
 */
export function stopKeysOf(record: ReadyRecord): readonly string[] {
  const above = stoppedBy(record, record);
  const cancels = above.slice(0, ANCESTORS_MAX - above.length).map((id) => taskKey(id, "cancel"));
  return [...above.map(treeStopKey), ...cancels];
}

/** The id of the ancestor in a key from {@link stopKeysOf}. */
export function idOfStopKey(key: string): string {
  return parseTaskKey(key)?.id ?? idOfOverKey(key);
}

const NONE: readonly never[] = [];

/** The ids on the path from `top` down to its descendant `id`, without `top` and with `id`. */
export function tasksBetween(top: string, id: string): readonly string[] {
  const ids: string[] = [];
  for (let end = top.length; end < id.length;) {
    const next = id.indexOf("/", end + 1);
    end = next < 0 ? id.length : next;
    ids.push(id.slice(0, end));
  }
  return ids;
}
