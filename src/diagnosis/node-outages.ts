/**
 * A health check for nodes that have gone offline. Nodes that went offline at about the same time
 * (a "wave") and share a label, such as `rack=b`, are reported as one outage. Other missing nodes
 * are reported alone, after a grace period, unless a task took them down. Nodes that seem to be
 * retired are left out.
 */

import { firstFew } from "../base/text/first-few.ts";
import { shellOption } from "../base/text/shell-word.ts";
import { ageText } from "../base/time/duration.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { flagsOfNode, type NodeView } from "../broker/nodes/list.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { GRACE_MS } from "../broker/why/rules.ts";
import { advise, type Finding, firstFindings, INTERNAL, LATELY_MS, warning } from "./finding.ts";
import { nodesAway, type Trait } from "./traits.ts";

/** Nodes went offline together if each followed the one before within this time. */
const TOGETHER_MS = 30_000;

interface OffNode {
  readonly name: string;
  /** As `name=value`. */
  readonly labels: readonly string[];
  readonly since: number;
  /** A task took it down, so it has the finding `node-not-back`. */
  readonly isOverdue: boolean;
}

/**
 * Returns the findings about offline nodes (`outages`), and the given findings about tasks
 * (`others`), minus those about tasks that wait for a group of nodes: the outage replaces them.
 */
export function withNodeOutages(
  taskFindings: readonly Finding[],
  nodes: readonly NodeView[],
  now: number,
): { readonly outages: Finding[]; readonly others: Finding[] } {
  const missing = nodes.flatMap(ifMissing);
  const groups = outagesOf(missing, nodes);
  const replaced = new Set<Finding>();
  const groupFindings = [...groups].flatMap(([label, off]) => {
    const waiting = taskFindings.filter((finding) => waitsFor(finding, off));
    if (isRetired(off, waiting, now)) return [];
    for (const finding of waiting) replaced.add(finding);
    const all = nodes.filter((node) => labelsOf(node).includes(label)).length;
    return outageFinding({ label, off, all, waiting }, now);
  });
  const grouped = new Set([...groups.values()].flat());
  const singleFindings = missing.flatMap((node) => {
    if (grouped.has(node) || node.isOverdue || now - node.since < GRACE_MS) return [];
    const waiting = taskFindings.filter((finding) => waitsFor(finding, [node]));
    return isRetired([node], waiting, now) ? [] : singleFinding(node, waiting, now);
  });
  const outages = [
    ...firstFindings(groupFindings, "label"),
    ...firstFindings(singleFindings, "offline node"),
  ];
  return { outages, others: taskFindings.filter((finding) => !replaced.has(finding)) };
}

/** Nodes that are long offline, and that no task waits for, were probably removed on purpose. */
function isRetired(off: readonly OffNode[], waiting: readonly Finding[], now: number): boolean {
  return waiting.length === 0 && off.every(({ since }) => now - since >= LATELY_MS);
}

function ifMissing(node: NodeView): OffNode | [] {
  const { name, offSince, reboot } = node;
  if (!offSince || !judgeNode(flagsOfNode(node)).isMissing) return [];
  return { name, labels: labelsOf(node), since: offSince.getTime(), isOverdue: Boolean(reboot) };
}

function labelsOf({ labels }: NodeView): string[] {
  return Object.entries(labels).map((pair) => pair.join("="));
}

/** The nodes that went offline together, by the label that describes them best. */
function outagesOf(off: readonly OffNode[], nodes: readonly NodeView[]): Map<string, OffNode[]> {
  const outages = new Map<string, OffNode[]>();
  if (off.length < 2) return outages;
  const all = Map.groupBy(nodes.flatMap(labelsOf), (label) => label);
  for (let ungrouped of wavesOf(off)) {
    for (const label of rankedLabels(ungrouped, all)) {
      const labelled = ungrouped.filter(({ labels }) => labels.includes(label));
      if (labelled.length < 2) continue;
      outages.set(label, [...(outages.get(label) ?? []), ...labelled]);
      ungrouped = ungrouped.filter(({ labels }) => !labels.includes(label));
    }
  }
  return outages;
}

function wavesOf(nodes: readonly OffNode[]): OffNode[][] {
  const waves: OffNode[][] = [];
  let last = Number.NEGATIVE_INFINITY;
  for (const node of nodes.toSorted((a, b) => a.since - b.since)) {
    if (node.since - last > TOGETHER_MS) waves.push([]);
    waves.at(-1)?.push(node);
    last = node.since;
  }
  return waves;
}

/**
 * The labels that several nodes of a wave share, best first. The score is the number of offline
 * nodes with the label, times the fraction of the label's nodes that they make up. So a whole rack
 * ranks above a label that every node has.
 */
function rankedLabels(
  wave: readonly OffNode[],
  all: ReadonlyMap<string, readonly unknown[]>,
): string[] {
  const labels = wave.flatMap((node) => node.labels);
  return [...Map.groupBy(labels, (label) => label)]
    .filter(([, { length }]) => length > 1)
    .map(([label, { length }]) => ({ label, rank: length ** 2 / (all.get(label)?.length ?? 1) }))
    .sort((a, b) => b.rank - a.rank || (a.label < b.label ? -1 : 1))
    .map(({ label }) => label);
}

/** Whether a finding is about tasks that wait for one of these nodes, by name or by labels. */
function waitsFor(finding: Finding, off: readonly OffNode[]): boolean {
  const traits = finding[INTERNAL]?.traits ?? [];
  if (finding.code !== "agent-away") return false;
  const wanted = traits.flatMap((trait) => /^waits for label (.*)$/s.exec(trait)?.[1] ?? []);
  return off.some(
    ({ name, labels }) =>
      traits.includes(`waits for node ${name}`) ||
      (wanted.length > 0 && wanted.every((label) => labels.includes(label))),
  );
}

interface Outage {
  readonly label: string;
  readonly off: readonly OffNode[];
  /** The number of all nodes with the label. */
  readonly all: number;
  readonly waiting: readonly Finding[];
}

function outageFinding({ label, off, all, waiting }: Outage, now: number): Finding {
  const names = off.map(({ name }) => name).sort();
  const since = off[0]?.since ?? now;
  const statement = {
    headline:
      `${off.length} of ${all} nodes with the label ${label} went offline together ` +
      `${ageText(now - since)} ago: ${firstFew(names, 5)}`,
    details: waitingDetails("them", waiting),
    subject: { kind: "label", name: label, count: off.length },
  } as const;
  const advice = advise(
    OPERATING_STEPS.checkRack(),
    `etask agents list ${shellOption("--label", label)}`,
  );
  const explains = [
    ...nodesAway(names),
    ...names.map((name): Trait[] => [`not back ${name}`]),
    ...waiting.flatMap((finding) => finding[INTERNAL]?.explains ?? []),
  ];
  return {
    ...warning("nodes-down", statement, advice),
    key: `nodes down ${label}`,
    since: new Date(since),
    [INTERNAL]: { explains },
  };
}

/** The finding for one offline node. It explains the findings about tasks that wait for it. */
function singleFinding(node: OffNode, waiting: readonly Finding[], now: number): Finding {
  const { name, since } = node;
  const statement = {
    headline: `node ${name} went offline ${ageText(now - since)} ago`,
    details: waitingDetails("it", waiting),
    subject: { kind: "node", name, count: 1 },
  } as const;
  const advice = advise(OPERATING_STEPS.restoreNode(), `etask agents get ${name}`);
  const taskFindings = waiting.map((finding): Trait[] => [
    "code agent-away",
    ...(finding[INTERNAL]?.traits ?? []),
  ]);
  return {
    ...warning("nodes-down", statement, advice),
    key: `node down ${name}`,
    since: new Date(since),
    [INTERNAL]: { explains: [...nodesAway([name]), ...taskFindings] },
  };
}

function waitingDetails(whom: "it" | "them", waiting: readonly Finding[]): string[] {
  const example = waiting[0]?.task;
  return example === undefined ? [] : [`Tasks are waiting for ${whom}, such as ${example}`];
}
