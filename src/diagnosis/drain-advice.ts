import type { NodeFaults } from "../broker/nodes/faults.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { flagsOfNode, type NodeView } from "../broker/nodes/list.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { type Advice, type AdviceWords, advise } from "./finding.ts";

/**
 * Builds the advice for a faulty node, for a health warning. Normally that is `words` followed by
 * the command that drains the node. A node that is already drained, or no longer known, gets other
 * advice.
 */
export function adviseDrain(
  words: AdviceWords,
  name: string,
  nodes: readonly NodeView[],
  fault: ReturnType<NodeFaults>,
): Advice {
  const node = nodes.find((each) => each.name === name);
  if (!node) return "The node has been forgotten, so nothing is left to do.";
  const { advice: action } = judgeNode({ ...flagsOfNode(node), ...fault });
  if (action) return advise(words, CHANGES[action](name));
  return advise(
    ["The node is drained. Repair it before you resume it", ". For the tasks that need it, run:"],
    `etask agents get ${name}`,
  );
}
