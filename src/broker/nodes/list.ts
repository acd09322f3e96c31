/**
 * Lists nodes as operators see them, for `app.agents.nodes` and the dashboard. A node is a machine
 * on which an agent runs or has run. Its view is joined from several records with the node's name:
 *
 * - `agent/` exists while its agent is alive, and `node/` from the agent's first registration on;
 * - `away/` is written by the Beat when the agent has gone;
 * - `drain/` exists while the node is drained;
 * - `unreachable/` is written by a worker that cannot reach the agent.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { AGENTS_RANGE, AWAY_RANGE, beforeHeartbeat } from "../../task/keys/keyspace.ts";
import { requireLabels, requireTaskName } from "../../task/keys/names.ts";
import { DRAINS_RANGE, NODES_RANGE, UNREACHABLE_RANGE } from "../../task/keys/node-keys.ts";
import { type AgentRecord, listLiveAgents } from "../../task/read/live-agents.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import {
  decodeAway,
  decodeDrain,
  decodeNode,
  decodeUnreachable,
} from "../../task/records/process-records.ts";
import { judgeNode, type NodeFlags } from "./judge-node.ts";
import { isRebooting, type NodeReboot, readReboots } from "./reboots.ts";

/**
 * `closed`: it accepts no calls, because a reboot waits for the running ones or has been announced.
 * `draining`: it is drained and still has calls. `leaving`: its agent is stopping. `unreachable`:
 * its agent is registered, but a worker cannot reach it. `off`: it has no live agent.
 */
export type NodeState =
  "open" | "closed" | "draining" | "drained" | "leaving" | "unreachable" | "off";

/** A node on which an agent runs, or has run. */
export interface NodeView {
  readonly name: string;
  readonly state: NodeState;
  /** As of its agent's last start. */
  readonly labels: Readonly<Record<string, string>>;
  readonly host: string;
  /** Since when it is off, if a Beat saw it go. */
  readonly offSince: Date | undefined;
  /** Set from the announcement of a reboot until the node is back, whatever its `state`. */
  readonly reboot: NodeReboot | undefined;
  /** Set while it is drained, also if it is off. */
  readonly drain: NodeDrain | undefined;
  /** Why a worker cannot reach it. */
  readonly unreachable: string | undefined;
  /** False for an agent that does not record its calls, and so cannot be drained. */
  readonly recordsCalls: boolean;
}

/** Who has drained a node, when and why. */
export interface NodeDrain {
  readonly at: Date;
  readonly by: string | undefined;
  readonly reason: string | undefined;
}

/** The recent attempts of a task type that fails on one node far more often than on the others. */
export interface NodeFailures {
  /** The task type. */
  readonly name: string;
  readonly failed: number;
  readonly attempts: number;
}

/** Options of `app.agents.nodes`. */
export interface ListNodesOptions {
  /** Only nodes that have all of these. */
  readonly labels?: Readonly<Record<string, string>> | undefined;
}

/** All known nodes, sorted by name. */
export async function listNodes(store: Store, options: ListNodesOptions = {}): Promise<NodeView[]> {
  requireKnownKeys("agents.nodes", options, ["labels"]);
  const wanted = Object.entries(requireLabels("labels", options.labels ?? {}));
  const nodes = await nodesWith(store, await listLiveAgents(store));
  return nodes.filter(({ labels }) => wanted.every(([name, value]) => labels[name] === value));
}

/**
 * The views of all nodes, given the records of the `live` agents. Those are read before the other
 * records, so an agent that leaves meanwhile is not missed.
 */
export async function nodesWith(
  store: Store,
  live: ReadonlyMap<string, AgentRecord>,
): Promise<NodeView[]> {
  const [away, known] = await Promise.all([
    readNamed(store, AWAY_RANGE, decodeAway),
    readNamed(store, NODES_RANGE, decodeNode),
  ]);
  const names = [...new Set([...live.keys(), ...away.keys(), ...known.keys()])].sort();
  if (names.length === 0) return [];
  const [drains, reports, reboots] = await Promise.all([
    readNamed(store, DRAINS_RANGE, decodeDrain),
    readNamed(store, UNREACHABLE_RANGE, decodeUnreachable),
    readReboots(store, live, away),
  ]);
  return names.map((name): NodeView => {
    const agent = live.get(name);
    const gone = away.get(name);
    const drain = drains.get(name);
    const report = reports.get(name);
    const { labels = {}, host = "" } = agent ?? known.get(name) ?? gone ?? {};
    // An `incarnation` is one process of the agent. A report about an earlier one is obsolete.
    const isUnreachable = report !== undefined && report.incarnation === agent?.incarnation;
    return {
      name,
      state: stateOf(agent, drain !== undefined, isUnreachable, reboots.has(name)),
      labels,
      host,
      offSince: !agent && gone ? new Date(gone.since) : undefined,
      reboot: reboots.get(name),
      drain: drain && { at: new Date(drain.at), by: drain.by, reason: drain.reason },
      unreachable: isUnreachable ? `From ${report.from}: ${report.error}` : undefined,
      recordsCalls: agent ? agent.records === true : known.has(name),
    };
  });
}

/** Converts a node's view to the flags that `judgeNode` takes. */
export function flagsOfNode(node: NodeView): NodeFlags {
  return {
    isOff: node.state === "off",
    isUnreachable: node.unreachable !== undefined,
    isDrained: node.drain !== undefined,
    isRebooting: isRebooting(node),
  };
}

/** Whether a node is unreachable, or off for another reason than a reboot that is on time. */
export function isNodeDown(node: NodeView): boolean {
  return judgeNode(flagsOfNode(node)).condition === "down";
}

/** Whether any node is known. */
export async function hasNodes(store: Store): Promise<boolean> {
  for (const range of [NODES_RANGE, beforeHeartbeat(AGENTS_RANGE), AWAY_RANGE]) {
    if ((await store.range(range, { limit: 1, keysOnly: true })).entries.length > 0) return true;
  }
  return false;
}

function stateOf(
  agent: AgentRecord | undefined,
  isDrained: boolean,
  isUnreachable: boolean,
  hasAnnouncedReboot: boolean,
): NodeState {
  if (!agent) return "off";
  if (agent.leaving) return "leaving";
  // Only an agent that `records` its calls obeys a drain. It sets `drained` after its last call.
  if (isDrained && agent.records) return agent.drained ? "drained" : "draining";
  if (isUnreachable) return "unreachable";
  return hasAnnouncedReboot || agent.waitingReboots?.length ? "closed" : "open";
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown node. */
export async function requireNode(store: Store, name: string): Promise<NodeView> {
  requireTaskName(name, "the node's name");
  const nodes = await listNodes(store);
  const node = nodes.find((each) => each.name === name);
  if (node) return node;
  const names = nodes.map((each) => each.name);
  const hint = names.length === 0 ? "there are no agents" : `known agents: ${firstFew(names)}`;
  throw new InvalidOptionsError(`No agent named ${name} has registered; ${hint}.`);
}
