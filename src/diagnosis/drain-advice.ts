import type { NodeFaults } from "../broker/nodes/faults.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { flagsOfNode, type NodeView } from "../broker/nodes/list.ts";
import type { AdvisedStep } from "../broker/why/advised-step.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { type Advice, advise } from "./finding.ts";

/**
 * Builds the advice for a faulty node, for a health warning. Normally that is `step` followed by
 * the command that drains the node. A node that is already drained gets other advice, and one
 * that is no longer known gets none.
 */
export function adviseDrain(
  step: AdvisedStep,
  name: string,
  nodes: readonly NodeView[],
  fault: ReturnType<NodeFaults>,
): Advice {
  const node = nodes.find((each) => each.name === name);
  if (!node) return {};
  const { advice: action } = judgeNode({ ...flagsOfNode(node), ...fault });
  if (action) return advise(step, CHANGES[action](name));
  return advise(OPERATING_STEPS.resumeNode(), `etask agents get ${name}`);
}
