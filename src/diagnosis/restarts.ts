/** A health check for agents that keep restarting. */

import { ageText } from "../base/time/duration.ts";
import { readRestartingAgents } from "../broker/nodes/faults.ts";
import type { NodeView } from "../broker/nodes/list.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { adviseDrain } from "./drain-advice.ts";
import { type CheckContext, type Finding, firstFindings, INTERNAL, warning } from "./finding.ts";
import { nodesAway, type Trait } from "./traits.ts";

const LOST_CALL_CODES = ["AGENT_GONE", "AGENT_RESTARTED"];

/** Reports agents that keep restarting, whether or not they are up right now. */
export async function checkRestarts(
  { store, now }: CheckContext,
  nodes: readonly NodeView[],
): Promise<Finding[]> {
  const findings = [...(await readRestartingAgents(store, now))].map(([name, { host, starts }]) => {
    const [first = now, last = now] = [starts[0], starts.at(-1)];
    const headline =
      `the agent of node ${name} keeps restarting: at least ${starts.length} times in ` +
      `${ageText(now - first)}, most recently ${ageText(Math.max(0, now - last))} ago`;
    const step = OPERATING_STEPS.checkAgent(host);
    const advice = adviseDrain(step, name, nodes, { isRestarting: true });
    const subject = { kind: "node", name } as const;
    const finding = warning("agent-restarting", { headline, subject }, advice);
    const lost = LOST_CALL_CODES.map((code): Trait[] => [`node ${name}`, `error code ${code}`]);
    const links = { [INTERNAL]: { explains: [...nodesAway([name]), ...lost] } };
    return { ...finding, ...links, key: `restarting ${name}`, since: new Date(first) };
  });
  return firstFindings(findings, "restarting agent");
}
