/** Formats the names of nodes for the lists and trees in which tasks are shown. */
import type { TaskView } from "../read/view.ts";
import { labelsText } from "./node-selector.ts";

/** Most nodes that are named for one task. */
const NAMED_MAX = 3;

/** The node that a task waits for, as the end of "waits for …". */
export function awaitedNodeText({ waitsForNode }: TaskView): string | undefined {
  if (typeof waitsForNode !== "object") return waitsForNode;
  return labelsText(waitsForNode.labels) || "any node";
}

/**
 * A task with its steps, as a tree. For each step, `counts` says how many child tasks are in each
 * state, and `tasks` has those that were loaded, which may be only some of them.
 */
interface TaskTree {
  readonly task: TaskView;
  readonly steps: readonly {
    readonly counts: Readonly<Record<string, number | undefined>> | undefined;
    readonly tasks: readonly TaskTree[];
  }[];
}

/**
 * Lists the first nodes of a task and its descendants, as in "node-1, node-2, node-3, …". The `…`
 * means that there may be more. `redact` can hide or change the node of each task.
 */
export function nodesText(
  root: TaskTree,
  redact: (task: TaskView) => TaskView = (task) => task,
): string | undefined {
  const names = new Set<string>();
  const toVisit = [root];
  let areAllLoaded = true;
  // A breadth-first search: the loop also visits the children that it appends.
  for (const { task, steps } of toVisit) {
    const node = task.node && redact(task).node;
    if (node) names.add(node);
    if (names.size > NAMED_MAX) break;
    for (const { counts = {}, tasks } of steps) {
      const childCount = Object.values(counts).reduce<number>((sum, count = 0) => sum + count, 0);
      areAllLoaded &&= childCount === tasks.length;
      toVisit.push(...tasks);
    }
  }
  if (names.size === 0) return undefined;
  const more = areAllLoaded && names.size <= NAMED_MAX ? [] : ["…"];
  return [...[...names].slice(0, NAMED_MAX), ...more].join(", ");
}
