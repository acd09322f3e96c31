import type { NodeFaults } from "../broker/nodes/faults.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { type NodeView, signsOfNode } from "../broker/nodes/list.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { type Advice, type AdviceWords, advise } from "./finding.ts";

/** The advice for a node with a fault: `words` and a drain, unless it is drained already. */
export function adviseDrain(
  words: AdviceWords,
  name: string,
  nodes: readonly NodeView[],
  fault: ReturnType<NodeFaults>,
): Advice {
  const node = nodes.find((each) => each.name === name);
  if (!node) return "The node has been forgotten, so nothing is left to do.";
  const { advice: action } = judgeNode({ ...signsOfNode(node), ...fault });
  if (action) return advise(words, CHANGES[action](name));
  return advise(
    ["The node is drained. Repair it before you resume it", ". For the tasks that need it, run:"],
    `etask agents get ${name}`,
  );
}
