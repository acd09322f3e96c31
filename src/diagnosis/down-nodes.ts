import { firstFew } from "../base/text/first-few.ts";
import type { Store } from "../store/store.ts";
import { isDown, listAcceptances } from "../task/nodes/acceptances.ts";
import { downNodeAdvice, listNodePermits } from "../task/nodes/node-permits.ts";
import { error, type Finding, firstFindings } from "./finding.ts";

/** Reports the nodes that a task took down, and that are neither back nor forgotten. */
export async function checkDownNodes(store: Store): Promise<Finding[]> {
  const nodes = new Set((await listAcceptances(store)).filter(isDown).map(({ agent }) => agent));
  const permits = nodes.size > 0 ? await listNodePermits(store) : [];
  const findings = [...nodes].map((node) => {
    const limits = new Set(permits.filter((each) => each.node === node).map(({ limit }) => limit));
    const counts =
      limits.size > 0 ? `, and holds permits of these limits: ${firstFew([...limits], 5)}` : "";
    const text = `node ${node} did not come back after a task took it down${counts}`;
    return { ...error("node-not-back", text, downNodeAdvice(node)), key: `down ${node}` };
  });
  return firstFindings(findings, "node");
}
