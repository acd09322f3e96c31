/**
 * The health checks of nodes and their agents: expired certificates, unreachable agents, drained
 * nodes, agents that do not record their calls, and nodes that did not return after a task took
 * them down, as for a reboot.
 *
 * A finding is one result of the health checks behind `etask doctor`, the dashboard and alerts.
 * Under `[FACTS]`, a finding has `traits` (strings that describe its tasks, such as `node n1`) and
 * `explains` (lists of traits). Another finding that has all traits of one such list is shown as a
 * consequence. Its `key` identifies a problem from one check to the next.
 */

import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { readNodeFaults } from "../broker/nodes/faults.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { isNodeDown, type NodeView, signsOfNode } from "../broker/nodes/list.ts";
import { isRebooting } from "../broker/nodes/reboots.ts";
import { firstAwaited } from "../broker/nodes/waiting.ts";
import { CHANGES } from "../broker/why/changes.ts";
import type { ProblemSubject } from "../broker/why/statement.ts";
import type { Store } from "../store/store.ts";
import { isDown, listAcceptances } from "../task/nodes/acceptances.ts";
import { downNodeAdvice, listNodePermits } from "../task/nodes/node-permits.ts";
import { isExpiredCertificate } from "../task/nodes/nodes.ts";
import { listLiveAgents } from "../task/read/live-agents.ts";
import { nodesAway } from "./causes.ts";
import { advise, error, FACTS, type Finding, firstFindings, ok, warning } from "./finding.ts";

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
  const isUnreachable = (node: NodeView) => node.unreachable && !hasExpired(node);
  const named = (predicate: (node: NodeView) => unknown) =>
    nodes.filter(predicate).map(({ name }) => name);
  const namesOf = (predicate: (node: NodeView) => unknown) => firstFew(named(predicate), 5);
  const firstUnreachable = nodes.find(isUnreachable);
  const live = nodes.filter(({ state }) => state !== "off");
  const findings: Finding[] = [];
  if (nodes.some(hasExpired)) {
    const why = nodes.find(hasExpired)?.unreachable;
    const text = `workers cannot call these agents, because a certificate has expired or is not valid yet: ${namesOf(hasExpired)}${why ? ` (${why})` : ""}`;
    const advice = "Renew the certificate in its file. No restart is needed, and the tasks wait.";
    const subject = subjectOf(nodes.filter(hasExpired));
    const finding = error("certificate-expired", { headline: text, subject }, advice);
    // With the names, so that a node that stays broken does not hide the next ones from alerts.
    findings.push({ ...finding, key: `certificates of ${namesOf(hasExpired)}` });
  }
  if (firstUnreachable) {
    const names = namesOf(isUnreachable);
    const text = `workers cannot reach these registered agents: ${names} (${firstUnreachable.unreachable})`;
    const subject = subjectOf(nodes.filter(isUnreachable));
    const advice = "Check the agent's advertise option and the firewall.";
    const finding = error("agents-unreachable", { headline: text, subject }, advice);
    findings.push({ ...finding, key: `unreachable ${names}` });
  }
  if (nodes.some(({ drain }) => drain)) findings.push(await drainedFinding(store, nodes, now));
  if (live.some(({ recordsCalls }) => !recordsCalls)) {
    const names = namesOf(({ state, recordsCalls }) => state !== "off" && !recordsCalls);
    const advice =
      "Upgrade them, and grant their etcd role the keys listed in docs/guides/fleet.md.";
    findings.push(
      warning("agents-outdated", `these agents do not record their calls: ${names}`, advice),
    );
  }
  const list = (word: string, predicate: (node: NodeView) => boolean) =>
    nodes.some(predicate) ? `; ${word}: ${namesOf(predicate)}` : "";
  const isOffline = (node: NodeView) => node.state === "off" && isNodeDown(node);
  const off = list("rebooting", isRebooting) + list("offline", isOffline);
  const explains: Record<string, string[][]> = {
    "certificate-expired": nodesAway(named(hasExpired)),
    "agents-unreachable": nodesAway(named(isUnreachable)),
    "nodes-drained": named(({ drain }) => drain).map((name) => [
      "code agent-drained",
      `waits for node ${name}`,
    ]),
  };
  const factsOf = ({ code }: Finding) => ({ explains: explains[`${code}`] ?? [] });
  return findings.length > 0
    ? findings.map((each) => ({ ...each, [FACTS]: factsOf(each) }))
    : [ok("agents", `${counted(live.length, "live agent")}${off}`)];
}

function subjectOf(nodes: readonly NodeView[]): ProblemSubject {
  const [only] = nodes;
  return {
    kind: "node",
    count: nodes.length,
    ...(nodes.length === 1 && only && { name: only.name }),
  };
}

/** Advises to resume a node only if a task waits for it, and nothing is wrong with it. */
async function drainedFinding(
  store: Store,
  nodes: readonly NodeView[],
  now: number,
): Promise<Finding> {
  const drained = nodes.filter(({ drain }) => drain);
  const faultsOf = await readNodeFaults(store, now);
  const resumable = drained.filter(
    (node) => judgeNode({ ...signsOfNode(node), ...faultsOf(node.name) }).advice === "resumeAgent",
  );
  const agent = await firstAwaited(store, resumable);
  const names = drained.map(({ name }) => name);
  const headline = `these nodes are drained, so they take no new calls: ${firstFew(names, 5)}`;
  const advice = agent
    ? advise(
        [`Tasks are waiting for ${agent}. When its maintenance is done, resume it`, ":"],
        CHANGES.resumeAgent(agent),
      )
    : advise(
        ["Resume each node when it is repaired or its maintenance is done", ". To list them, run:"],
        "etask agents list --all",
      );
  const finding = warning("nodes-drained", { headline, subject: subjectOf(drained) }, advice);
  return { ...finding, key: `drained ${firstFew(names, 5)}` };
}

/** Reports the nodes that a task took down, and that are neither back nor forgotten. */
export async function checkDownNodes(store: Store): Promise<Finding[]> {
  const nodes = new Set((await listAcceptances(store)).filter(isDown).map(({ agent }) => agent));
  const permits = nodes.size > 0 ? await listNodePermits(store) : [];
  const findings = [...nodes].map((node) => {
    const limits = new Set(permits.filter((each) => each.node === node).map(({ limit }) => limit));
    const counts =
      limits.size > 0 ? `, and holds permits of these limits: ${firstFew([...limits], 5)}` : "";
    const text = `node ${node} did not come back after a task took it down${counts}`;
    const explains = [
      ...nodesAway([node]),
      ...[...limits].map((name) => ["code limit", `limit ${name}`]),
    ];
    const facts = { key: `down ${node}`, [FACTS]: { traits: [`not back ${node}`], explains } };
    // The command shows the tasks that forgetting the node would cancel.
    const advice = { advice: downNodeAdvice(node), command: `etask agents get ${node}` };
    const subject = { kind: "node", name: node } as const;
    return { ...error("node-not-back", { headline: text, subject }, advice), ...facts };
  });
  return firstFindings(findings, "node");
}
