/**
 * The dashboard's views of nodes, the machines on which agents run calls for tasks.
 *
 * The list gives each node a status, filters the nodes, groups them by one label (such as `rack`),
 * and returns one page. In a large fleet, only the nodes that most need attention get a full row;
 * beside those, a summary (`brief`) lists just names and statuses.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireInteger, requireOneOf, shown } from "../../base/values/options.ts";
import { type CallOfNode, readCallsOfNodes } from "../../broker/nodes/calls.ts";
import { readNodeDetails } from "../../broker/nodes/details.ts";
import { readFailingNodes } from "../../broker/nodes/faults.ts";
import { judgeNode } from "../../broker/nodes/judge-node.ts";
import {
  flagsOfNode,
  listNodes,
  type NodeFailures,
  type NodeView,
  nodesWith,
} from "../../broker/nodes/list.ts";
import type { NodeAnswer } from "../../client/contract.ts";
import type { NodeCounts, NodeList, NodeRow, NodeStatus } from "../../client/node-answer.ts";
import type { Overview } from "../../client/overview-answer.ts";
import { readAgents } from "../../kinds/rpc/list-agents.ts";
import type { Store } from "../../store/store.ts";
import { labelsText } from "../../task/nodes/node-selector.ts";
import { listLiveAgents } from "../../task/read/live-agents.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { asSent, momentOf, type View, type ViewDeps } from "./view.ts";

/** A count of zero for each status. The order of the keys ranks them, most urgent first. */
const NO_NODES = { down: 0, failing: 0, rebooting: 0, drained: 0, working: 0, idle: 0 } as const;
const STATUSES = Object.keys(NO_NODES) as readonly NodeStatus[];
const USUAL_LABELS = ["rack", "zone", "region"];
const LABELS_MAX = 50;
const GROUPS_MAX = 100;
/** With at most this many nodes on a page, each gets a full row. */
const NODES_MAX = 100;
/** For a page with more nodes: the most full rows and the most summaries, over all groups. */
const ROWS_MAX = 200;
const SUMMARIES_MAX = 2_000;

interface NodeState {
  readonly node: NodeView;
  readonly status: NodeStatus;
  readonly calls: readonly CallOfNode[];
  readonly failing: NodeFailures | undefined;
}

/** A label's value, and the nodes that have it. */
type Group = [value: string, nodes: NodeState[]];

const compare = new Intl.Collator("en", { numeric: true }).compare;

/** `GET api/nodes` */
export const NODES: View = {
  right: "read",
  read: async (deps) => {
    const { store, query } = deps;
    const { status, offset, selects } = queryOf(query);
    const live = await listLiveAgents(store);
    const nodes = (await nodesWith(store, live)).sort((a, b) => compare(a.name, b.name));
    const found = nodes.length > 0 ? await readCallsOfNodes(store, live) : undefined;
    const failures = await readFailingNodes(store);
    const selected = nodes.filter(selects).map((node): NodeState => {
      const calls = found?.calls.get(node.name) ?? [];
      const failing = failures.get(node.name);
      return { node, calls, failing, status: statusOf(node, calls.length, failing) };
    });
    const labels = labelsOf(nodes);
    const by = query.get("by") || (labels[0] ?? "-");
    const listed = selected.filter((each) => !status || each.status === status);
    return {
      total: nodes.length,
      labels,
      by,
      counts: countsOf(selected),
      ...(await pageOf(deps, groupsOf(listed, by), offset)),
      complete: found?.complete ?? true,
      ...momentOf(deps),
    } satisfies NodeList;
  },
};

/** `GET api/node` */
export const NODE_VIEW: View = {
  // A task's node is derived from its input, so it is as confidential as a payload.
  right: "payloads",
  read: async (deps) => {
    const node = await readNodeDetails(deps.store, deps.query.get("name") ?? "");
    const agent = (await readAgents(deps.store)).find(({ name }) => name === node.name);
    const failing = (await readFailingNodes(deps.store)).get(node.name);
    const details = { node: asSent({ ...node, failing }), ...(agent && { agent: asSent(agent) }) };
    const verdict = judgeNode({ ...flagsOfNode(node), isFailing: failing !== undefined });
    const isRebooting = verdict.condition === "rebooting";
    const needsDrain = verdict.advice === "drainAgent";
    return { ...details, isRebooting, needsDrain, ...momentOf(deps) } satisfies NodeAnswer;
  },
};

/** The count for the overview; nothing if there are no nodes. */
export async function countNodes(store: Store): Promise<Pick<Overview, "nodes">> {
  const nodes = await listNodes(store);
  if (nodes.length === 0) return {};
  const failures = await readFailingNodes(store);
  const statuses = nodes.map((node) => ({ status: statusOf(node, 0, failures.get(node.name)) }));
  const { rebooting, down, failing } = countsOf(statuses);
  return { nodes: { total: nodes.length, rebooting, down, failing } };
}

function statusOf(node: NodeView, calls: number, failing?: NodeFailures): NodeStatus {
  const { condition } = judgeNode({ ...flagsOfNode(node), isFailing: failing !== undefined });
  if (condition !== "busy" && condition !== "ready") return condition;
  return calls > 0 ? "working" : "idle";
}

function countsOf(nodes: readonly Pick<NodeState, "status">[]): NodeCounts {
  const counts: Record<NodeStatus, number> = { ...NO_NODES };
  for (const { status } of nodes) counts[status] += 1;
  return counts;
}

function queryOf(query: URLSearchParams) {
  const [status, label] = [query.get("status"), query.get("label")];
  if (status) requireOneOf("status", status, STATUSES);
  const [, name, value] = /^([^=]+)=(.*)$/s.exec(label ?? "") ?? [];
  if (label && !name) {
    throw new InvalidOptionsError(`label must be name=value, such as rack=b; got ${shown(label)}.`);
  }
  const text = (query.get("text") ?? "").trim().toLowerCase();
  const selects = (node: NodeView) =>
    (!name || labelOf(node, name) === value) &&
    [node.name, ...Object.entries(node.labels).map((pair) => pair.join("="))].some((each) =>
      each.toLowerCase().includes(text),
    );
  const offset = requireInteger("offset", Number(query.get("offset")), 0, Number.MAX_SAFE_INTEGER);
  return { status, offset, selects };
}

function labelOf({ labels }: NodeView, name: string): string {
  return (Object.hasOwn(labels, name) && labels[name]) || "";
}

/**
 * The label names, best for grouping first: the usual ones, then by fewest distinct values. Of
 * those others, a label with only one value comes last.
 */
function labelsOf(nodes: readonly NodeView[]): string[] {
  const values = new Map<string, Set<string>>();
  for (const [name, value] of nodes.flatMap(({ labels }) => Object.entries(labels))) {
    values.set(name, (values.get(name) ?? new Set<string>()).add(value));
  }
  const rank = (name: string) => {
    if (USUAL_LABELS.includes(name)) return USUAL_LABELS.indexOf(name) - USUAL_LABELS.length;
    const count = values.get(name)?.size ?? 0;
    return count > 1 ? count : nodes.length + 1;
  };
  return [...values.keys()].sort((a, b) => rank(a) - rank(b) || compare(a, b)).slice(0, LABELS_MAX);
}

/** Groups nodes by the value of the label `by`. Nodes without that label come last. */
function groupsOf(nodes: readonly NodeState[], by: string): Group[] {
  const groups = Map.groupBy(nodes, ({ node }) => labelOf(node, by));
  return [...groups].sort(([a], [b]) => Number(!a) - Number(!b) || compare(a, b));
}

/** A single group is paged by nodes, and several are paged by groups. */
async function pageOf(deps: ViewDeps, groups: readonly Group[], offset: number) {
  const [firstGroup] = groups;
  if (firstGroup && groups.length === 1) {
    const end = offset + NODES_MAX;
    const next = firstGroup[1].length > end ? end : undefined;
    return {
      groups: await describeGroups(deps, groups, (nodes) => nodes.slice(offset, end)),
      next,
    };
  }
  const end = offset + GROUPS_MAX;
  const page = groups.slice(offset, end);
  const isSmall = page.flatMap(([, nodes]) => nodes).length <= NODES_MAX;
  const chooseRows = (nodes: NodeState[]) => (isSmall ? nodes : mostUrgent(nodes, page.length));
  const next = groups.length > end ? end : undefined;
  return { groups: await describeGroups(deps, page, chooseRows), next };
}

/** If a group has rows for only some of its nodes, it also gets a summary of all of them. */
async function describeGroups(
  deps: ViewDeps,
  groups: readonly Group[],
  chooseRows: (nodes: NodeState[]) => NodeState[],
): Promise<NodeList["groups"]> {
  const described = [];
  let summariesLeft = SUMMARIES_MAX;
  for (const [value, nodes] of groups) {
    const withRows = chooseRows(nodes);
    const summarized = withRows.length < nodes.length ? nodes.slice(0, summariesLeft) : [];
    summariesLeft -= summarized.length;
    const brief = summarized.map(({ node, status }) => ({ name: node.name, status }));
    const rows = await mapConcurrent(withRows, (each) => rowOf(deps, each));
    described.push({ value, counts: countsOf(nodes), rows, brief });
  }
  return described;
}

/** Picks the nodes of one group that get a row. All `groups` share `ROWS_MAX` equally. */
function mostUrgent(nodes: readonly NodeState[], groups: number): NodeState[] {
  const first = STATUSES.filter((status) => status !== "idle")
    .flatMap((status) => nodes.filter((each) => each.status === status))
    .slice(0, Math.floor(ROWS_MAX / groups));
  return first.sort((a, b) => compare(a.node.name, b.node.name));
}

async function rowOf({ store, redact }: ViewDeps, state: NodeState): Promise<NodeRow> {
  const { node, status, calls, failing } = state;
  const running = calls.length;
  const row = { ...asSent(node), status, failing, running, labelsText: labelsText(node.labels) };
  const [call] = calls;
  const stored = call && (await readTask(store, call.id));
  // Naming the task here reveals where it runs. Only `redact` knows if this user may see that, so
  // it gets the task with this node filled in, and must leave the name alone.
  const task = stored && redact({ ...viewOf(stored), agent: node.name, node: node.name });
  const maySeeNode = task?.agent === node.name && task.node === node.name;
  if (!call || !maySeeNode) return row;
  const since = new Date(call.at).toISOString();
  return { ...row, task: { id: task.id, name: task.name, percent: task.progress?.percent, since } };
}
