/**
 * The health checks of nodes and their agents: expired certificates, unreachable agents, drained
 * nodes, agents that do not record their calls, and nodes that did not return after a task took
 * them down, as for a reboot.
 */

import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { readNodeFaults } from "../broker/nodes/faults.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { flagsOfNode, isNodeDown, type NodeView } from "../broker/nodes/list.ts";
import { isRebooting } from "../broker/nodes/reboots.ts";
import { firstAwaited } from "../broker/nodes/waiting.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import type { ProblemSubject } from "../broker/why/statement.ts";
import type { Store } from "../store/store.ts";
import { hasLeftNodeDown, listAcceptances } from "../task/nodes/acceptances.ts";
import { listNodePermits } from "../task/nodes/node-permits.ts";
import { isExpiredCertificate } from "../task/nodes/nodes.ts";
import { listLiveAgents } from "../task/read/live-agents.ts";
import { advise, error, type Finding, firstFindings, INTERNAL, ok, warning } from "./finding.ts";
import { nodesAway, type Trait } from "./traits.ts";

/** Reports nodes that are unreachable, drained or not recording their calls. */
export async function checkNodes(
  store: Store,
  nodes: readonly NodeView[],
  now: number,
): Promise<Finding[]> {
  if (nodes.length === 0) return [];
  const agents = await listLiveAgents(store);
  const hasExpired = ({ name, unreachable = "" }: NodeView) =>
    (agents.get(name)?.certifiedUntil ?? now) < now || isExpiredCertificate(unreachable);
  const unreachable = nodes.filter((node) => node.unreachable && !hasExpired(node));
  const drained = nodes.filter(({ drain }) => drain);
  const live = nodes.filter(({ state }) => state !== "off");
  const outdated = live.filter(({ recordsCalls }) => !recordsCalls);
  const findings: Finding[] = [];
  if (nodes.some(hasExpired)) findings.push(expiredFinding(nodes.filter(hasExpired)));
  if (unreachable.length > 0) findings.push(unreachableFinding(unreachable));
  if (drained.length > 0) findings.push(await drainedFinding(store, drained, now));
  if (outdated.length > 0) findings.push(outdatedFinding(outdated));
  if (findings.length > 0) return findings;
  const offline = nodes.filter((node) => node.state === "off" && isNodeDown(node));
  const absent = listText("rebooting", nodes.filter(isRebooting)) + listText("offline", offline);
  return [ok("agents", `${counted(live.length, "live agent")}${absent}`)];
}

function expiredFinding(nodes: readonly NodeView[]): Finding {
  const detail = nodes[0]?.unreachable ? ` (${nodes[0].unreachable})` : "";
  const headline = `workers cannot call these agents, because a certificate has expired or is not valid yet: ${namesText(nodes)}${detail}`;
  const advice = OPERATING_STEPS.renewCertificate();
  const finding = error("certificate-expired", { headline, subject: subjectOf(nodes) }, advice);
  const explains = nodesAway(nodes.map(nameOf));
  // The key has the names, so that a node that stays broken does not hide the next from alerts.
  return { ...finding, key: `certificates of ${namesText(nodes)}`, [INTERNAL]: { explains } };
}

function unreachableFinding(nodes: readonly NodeView[]): Finding {
  const headline = `workers cannot reach these registered agents: ${namesText(nodes)} (${nodes[0]?.unreachable})`;
  const advice = OPERATING_STEPS.checkAgentAddress();
  const finding = error("agents-unreachable", { headline, subject: subjectOf(nodes) }, advice);
  const explains = nodesAway(nodes.map(nameOf));
  return { ...finding, key: `unreachable ${namesText(nodes)}`, [INTERNAL]: { explains } };
}

function outdatedFinding(nodes: readonly NodeView[]): Finding {
  const headline = `these agents do not record their calls: ${namesText(nodes)}`;
  const details = ["That takes a current agent, with the etcd keys listed in docs/guides/fleet.md"];
  const advice = advise(undefined, "etask agents list");
  return {
    ...warning("agents-outdated", { headline, details }, advice),
    [INTERNAL]: { explains: [] },
  };
}

const nameOf = ({ name }: NodeView) => name;
const namesText = (nodes: readonly NodeView[]) => firstFew(nodes.map(nameOf), 5);
const listText = (label: string, nodes: readonly NodeView[]) =>
  nodes.length > 0 ? `; ${label}: ${namesText(nodes)}` : "";

function subjectOf(nodes: readonly NodeView[]): ProblemSubject {
  const only = nodes.length === 1 ? nodes[0] : undefined;
  return { kind: "node", count: nodes.length, ...(only && { name: only.name }) };
}

/** Advises to resume a node only if a task waits for it, and nothing is wrong with it. */
async function drainedFinding(
  store: Store,
  drained: readonly NodeView[],
  now: number,
): Promise<Finding> {
  const faultsOf = await readNodeFaults(store, now);
  const resumable = drained.filter(
    (node) => judgeNode({ ...flagsOfNode(node), ...faultsOf(node.name) }).advice === "resumeAgent",
  );
  const agent = await firstAwaited(store, resumable);
  const headline = `these nodes are drained, so they take no new calls: ${namesText(drained)}`;
  const action = agent ? CHANGES.resumeAgent(agent) : "etask agents list --all";
  const statement = {
    headline,
    ...(agent && { details: [`Tasks are waiting for ${agent}`] }),
    subject: subjectOf(drained),
  };
  const finding = warning("nodes-drained", statement, advise(OPERATING_STEPS.resumeNode(), action));
  const waitTraits = (name: string): Trait[] => ["code agent-drained", `waits for node ${name}`];
  const explains = drained.map(nameOf).map(waitTraits);
  return { ...finding, key: `drained ${namesText(drained)}`, [INTERNAL]: { explains } };
}

/** Reports the nodes that a task took down, and that are neither back nor forgotten. */
export async function checkDownNodes(store: Store): Promise<Finding[]> {
  const nodes = new Set(
    (await listAcceptances(store)).filter(hasLeftNodeDown).map(({ agent }) => agent),
  );
  const permits = nodes.size > 0 ? await listNodePermits(store) : [];
  const findings = [...nodes].map((node): Finding => {
    const limits = new Set(permits.filter((each) => each.node === node).map(({ limit }) => limit));
    const heldPermits =
      limits.size > 0 ? `, and holds permits of these limits: ${firstFew([...limits], 5)}` : "";
    const text = `node ${node} did not come back after a task took it down${heldPermits}`;
    const explains = nodesAway([node]);
    for (const name of limits) explains.push(["code limit", `limit ${name}`]);
    // The command shows the tasks that forgetting the node would cancel.
    const advice = advise(OPERATING_STEPS.restoreNode(), `etask agents get ${node}`);
    const subject = { kind: "node", name: node } as const;
    const finding = error("node-not-back", { headline: text, subject }, advice);
    return {
      ...finding,
      key: `down ${node}`,
      [INTERNAL]: { traits: [`not back ${node}`], explains },
    };
  });
  return firstFindings(findings, "node");
}
