/**
 * The dashboard's views of nodes, the machines on which agents run calls for tasks.
 *
 * The list gives each node a status, filters the nodes, groups them by one label (such as `rack`),
 * and returns one page. In a large fleet, only the nodes that most need attention get a full row;
 * beside those, a summary (`brief`) lists just names and statuses.
 *
 * A `View` is one read-only route of the dashboard: `right` is the permission that it needs,
 * `fresh` is how many milliseconds its response may be cached, and `momentOf` adds the revision and
 * time of the data.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireInteger, shown } from "../../base/values/options.ts";
import { type CallOfNode, readCallsOfNodes } from "../../broker/nodes/calls.ts";
import { readNodeDetails } from "../../broker/nodes/details.ts";
import { readFailingNodes } from "../../broker/nodes/faults.ts";
import { judgeNode } from "../../broker/nodes/judge-node.ts";
import {
  listNodes,
  type NodeFailures,
  type NodeView,
  nodesWith,
  signsOfNode,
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
import { momentOf, type View, type ViewDeps } from "./view.ts";

/** What most needs attention comes first. */
const STATUSES: readonly NodeStatus[] = [
  "down",
  "failing",
  "rebooting",
  "drained",
  "working",
  "idle",
];
const USUAL_LABELS = ["rack", "zone", "region"];
const LABELS_MAX = 50;
/** Most groups on a page. Also the most nodes for which every node gets a full row. */
const PAGE_MAX = 100;
/** For a page with more nodes: the most full rows and the most summaries, over all groups. */
const ROWS_MAX = 200;
const SUMMARIES_MAX = 2_000;

interface NodeState {
  readonly node: NodeView;
  readonly status: NodeStatus;
  readonly calls: readonly CallOfNode[];
  readonly failing: NodeFailures | undefined;
}

const compare = new Intl.Collator("en", { numeric: true }).compare;

/** `GET api/nodes` */
export const NODES: View = {
  right: "read",
  fresh: 1_000,
  showsProgress: () => true,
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
  fresh: 1_000,
  read: async (deps) => {
    const node = await readNodeDetails(deps.store, deps.query.get("name") ?? "");
    const agent = (await readAgents(deps.store)).find(({ name }) => name === node.name);
    const failing = (await readFailingNodes(deps.store)).get(node.name);
    const facts = { node: { ...node, failing }, agent };
    const arrived = facts as unknown as Pick<NodeAnswer, "node" | "agent">;
    const verdict = judgeNode({ ...signsOfNode(node), isFailing: failing !== undefined });
    const isRebooting = verdict.condition === "rebooting";
    const needsDrain = verdict.advice === "drainAgent";
    return { ...arrived, isRebooting, needsDrain, ...momentOf(deps) } satisfies NodeAnswer;
  },
};

/** The count for the overview; nothing if there are no nodes. */
export async function countNodes(store: Store): Promise<Pick<Overview, "nodes">> {
  const nodes = await listNodes(store);
  if (nodes.length === 0) return {};
  const failures = await readFailingNodes(store);
  const seen = nodes.map((node) => ({ status: statusOf(node, 0, failures.get(node.name)) }));
  const { rebooting, down, failing } = countsOf(seen);
  return { nodes: { total: nodes.length, rebooting, down, failing } };
}

function statusOf(node: NodeView, calls: number, failing?: NodeFailures): NodeStatus {
  const { condition } = judgeNode({ ...signsOfNode(node), isFailing: failing !== undefined });
  if (condition !== "busy" && condition !== "ready") return condition;
  return calls > 0 ? "working" : "idle";
}

function countsOf(nodes: readonly Pick<NodeState, "status">[]): NodeCounts {
  const counts = { down: 0, failing: 0, rebooting: 0, drained: 0, working: 0, idle: 0 };
  for (const { status } of nodes) counts[status] += 1;
  return counts;
}

function queryOf(query: URLSearchParams) {
  const [status, label] = [query.get("status"), query.get("label")];
  if (status && !STATUSES.some((each) => each === status)) {
    const known = STATUSES.join(", ");
    throw new InvalidOptionsError(`status must be one of ${known}; got ${shown(status)}.`);
  }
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
function groupsOf(nodes: readonly NodeState[], by: string): [value: string, nodes: NodeState[]][] {
  const groups = groupBy(nodes, ({ node }) => labelOf(node, by));
  return [...groups].sort(([a], [b]) => Number(!a) - Number(!b) || compare(a, b));
}

/** Builds one page. With a single group, `offset` counts nodes; with several, it counts groups. */
async function pageOf(
  deps: ViewDeps,
  all: ReturnType<typeof groupsOf>,
  offset: number,
): Promise<Pick<NodeList, "groups" | "next">> {
  const onlyGroup = all.length === 1 ? all[0]?.[1] : undefined;
  const end = offset + PAGE_MAX;
  const page = onlyGroup ? all : all.slice(offset, end);
  const allFitOnPage = page.reduce((sum, [, nodes]) => sum + nodes.length, 0) <= PAGE_MAX;
  const groups: NodeList["groups"][number][] = [];
  let summariesLeft = SUMMARIES_MAX;
  for (const [value, nodes] of page) {
    const listed =
      onlyGroup?.slice(offset, end) ?? (allFitOnPage ? nodes : mostUrgent(nodes, page.length));
    const others = listed.length < nodes.length ? nodes.slice(0, summariesLeft) : [];
    summariesLeft -= others.length;
    const brief = others.map(({ node, status }) => ({ name: node.name, status }));
    const rows = await mapConcurrent(listed, (each) => rowOf(deps, each));
    groups.push({ value, counts: countsOf(nodes), rows, brief });
  }
  return { groups, next: (onlyGroup ?? all).length > end ? end : undefined };
}

/** The nodes of a group that get a row when that many groups share the rows. */
function mostUrgent(nodes: readonly NodeState[], groups: number): NodeState[] {
  const first = STATUSES.filter((status) => status !== "idle")
    .flatMap((status) => nodes.filter((each) => each.status === status))
    .slice(0, Math.floor(ROWS_MAX / groups));
  return first.sort((a, b) => compare(a.node.name, b.node.name));
}

async function rowOf({ store, redact }: ViewDeps, seen: NodeState): Promise<NodeRow> {
  const { node, status, calls, failing } = seen;
  const facts = { status, failing, running: calls.length, labelsText: labelsText(node.labels) };
  const row = { ...node, ...facts } as unknown as NodeRow;
  const [call] = calls;
  const stored = call && (await readTask(store, call.id));
  // Probe `redact` with the node's name, and omit the task if it hides that name.
  const task = stored && redact({ ...viewOf(stored), agent: node.name, node: node.name });
  if (!call || task?.agent !== node.name || task.node !== node.name) return row;
  const since = new Date(call.at).toISOString();
  return { ...row, task: { id: task.id, name: task.name, percent: task.progress?.percent, since } };
}
