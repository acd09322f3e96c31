/**
 * The ancestors of a step.
 *
 * A step's id is its parent's id, a slash and a name without a slash, so the ids of all ancestors
 * follow from that of the topmost task.
 */

import { parseTaskKey, taskKey } from "../keys/keyspace.ts";
import { idOfOverKey, overKey } from "../keys/step-keys.ts";
import { isUndoing } from "../records/current.ts";
import type { Counts, ReadyRecord } from "../records/records.ts";

/**
 * Most ancestors that are checked when a step is taken: the topmost and the nearest ones. Few trees
 * are deeper, and this many guards fit into a part.
 */
const ABOVE_MAX = 12;

/** The ids of a step's ancestors, the topmost first; empty for a task that is not a step. */
export function tasksAbove({ parent }: Pick<ReadyRecord, "parent">): readonly string[] {
  if (!parent) return NONE;
  const { id, root } = parent;
  // compat(data): records of older versions have no `root`, so only the parent is known.
  if (root === undefined || !id.startsWith(`${root}/`)) return [id];
  const above = [root, ...tasksBetween(root, id)];
  return above.length <= ABOVE_MAX ? above : [root, ...above.slice(1 - ABOVE_MAX)];
}

/** The ancestors whose end or cancel stops a task. Nothing stops an undo. */
export function stoppedBy(
  task: Pick<ReadyRecord, "parent">,
  counts: Partial<Counts> | undefined,
): readonly string[] {
  return isUndoing(counts) ? NONE : tasksAbove(task);
}

/**
 * The keys whose presence keeps a step from being taken: an ancestor has ended, or is being
 * cancelled. In a deep tree not all cancels fit into the part, so some count only once they end.
 */
export function stopKeysOf(record: ReadyRecord): readonly string[] {
  const above = stoppedBy(record, record);
  const cancels = above.slice(0, ABOVE_MAX - above.length).map((id) => taskKey(id, "cancel"));
  return [...above.map(overKey), ...cancels];
}

/** The ancestor in one of those keys. */
export function idOfStopKey(key: string): string {
  return parseTaskKey(key)?.id ?? idOfOverKey(key);
}

const NONE: readonly never[] = [];

/** The ids on the path from a task down to one below it, which is the last of them. */
export function tasksBetween(top: string, id: string): readonly string[] {
  const ids: string[] = [];
  for (let end = top.length; end < id.length; ) {
    const next = id.indexOf("/", end + 1);
    end = next < 0 ? id.length : next;
    ids.push(id.slice(0, end));
  }
  return ids;
}
