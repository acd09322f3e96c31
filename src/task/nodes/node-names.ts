/** How lists and trees name the nodes of tasks. */
import type { TaskView } from "../read/view.ts";
import { labelsText } from "./node-selector.ts";

/** Most nodes that are named for one task. */
const NAMED_MAX = 3;

/** The node that a task waits for, as the end of "waits for …". */
export function awaitedNodeText({ waitsForNode }: TaskView): string | undefined {
  if (typeof waitsForNode !== "object") return waitsForNode;
  return labelsText(waitsForNode.labels) || "any node";
}

/** What is needed of a task with its steps. */
interface Branch {
  readonly task: TaskView;
  readonly steps: readonly {
    readonly counts: Readonly<Record<string, number | undefined>> | undefined;
    readonly tasks: readonly Branch[];
  }[];
}

/**
 * The first nodes of a task and of the steps below it, with `…` if there may be more. Each name
 * passes through `redact` with the task that has recorded it.
 */
export function nodesText(
  root: Branch,
  redact: (task: TaskView) => TaskView = (task) => task,
): string | undefined {
  const names = new Set<string>();
  const branches = [root];
  let isWhole = true;
  for (const { task, steps } of branches) {
    const node = task.node && redact(task).node;
    if (node) names.add(node);
    if (names.size > NAMED_MAX) break;
    for (const { counts = {}, tasks } of steps) {
      const all = Object.values(counts).reduce<number>((sum, count = 0) => sum + count, 0);
      isWhole &&= all === tasks.length;
      branches.push(...tasks);
    }
  }
  if (names.size === 0) return undefined;
  const more = isWhole && names.size <= NAMED_MAX ? [] : ["…"];
  return [...[...names].slice(0, NAMED_MAX), ...more].join(", ");
}
