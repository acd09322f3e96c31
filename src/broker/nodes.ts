/** Nodes as operators see them: whether their agents are there or not, and which are drained. */
import type { Clock } from "../base/clock.ts";
import { type Duration, durationMs } from "../base/duration.ts";
import { InvalidOptionsError, WaitTimeoutError } from "../base/errors.ts";
import { firstFew } from "../base/first-few.ts";
import { requireKnownKeys } from "../base/options.ts";
import { del, keyAbsent, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { AWAY_RANGE, agentKey, awayKey } from "../task/keys/keyspace.ts";
import { requireLabels, requireTaskName } from "../task/keys/names.ts";
import {
  DRAINS_RANGE,
  drainKey,
  NODES_RANGE,
  nodeKey,
  UNREACHABLE_RANGE,
} from "../task/keys/node-keys.ts";
import { type AgentRecord, agentIn, listLiveAgents } from "../task/read/live-agents.ts";
import { readNamed } from "../task/read/task-reader.ts";
import {
  decodeAway,
  decodeDrain,
  decodeNode,
  decodeUnreachable,
} from "../task/records/decode-members.ts";
import { encodeRecord } from "../task/records/records.ts";
import { whoAndWhy } from "./moves/cancel.ts";

/** How long a drain waits for the agent to confirm that it accepts no more calls. */
const CONFIRM_MS = 5_000;
const POLL_MS = 100;
const WAIT_MS_MAX = 30 * 86_400_000;

/**
 * `draining`: it is drained and still has calls. `leaving`: its agent is stopping. `unreachable`:
 * its agent is registered, but a worker cannot reach it. `off`: it has no live agent.
 */
export type NodeState = "open" | "draining" | "drained" | "leaving" | "unreachable" | "off";

/** A node on which an agent runs, or has run. */
export interface NodeView {
  readonly name: string;
  readonly state: NodeState;
  /** As of its agent's last start. */
  readonly labels: Readonly<Record<string, string>>;
  readonly host: string;
  /** Since when it is off, if a Beat saw it go. */
  readonly offSince: Date | undefined;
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

/** Options of `app.agents.nodes`. */
export interface ListNodesOptions {
  /** Only nodes that have all of these. */
  readonly labels?: Readonly<Record<string, string>>;
}

/** Options of `app.agents.drain`. */
export interface DrainNodeOptions {
  readonly reason?: string;
  readonly by?: string;
  /** Wait at most this long for the end of its calls. Default: do not wait. */
  readonly wait?: Duration;
}

/** All known nodes, sorted by name. */
export async function listNodes(store: Store, options: ListNodesOptions = {}): Promise<NodeView[]> {
  requireKnownKeys("agents.nodes", options, ["labels"]);
  const wanted = Object.entries(requireLabels("labels", options.labels ?? {}));
  // Live agents first: one that goes meanwhile is then in both lists, not in neither.
  const live = await listLiveAgents(store);
  const [away, known, drains, reports] = await Promise.all([
    readNamed(store, AWAY_RANGE, decodeAway),
    readNamed(store, NODES_RANGE, decodeNode),
    readNamed(store, DRAINS_RANGE, decodeDrain),
    readNamed(store, UNREACHABLE_RANGE, decodeUnreachable),
  ]);
  const names = [...new Set([...live.keys(), ...away.keys(), ...known.keys()])].sort();
  const nodes = names.map((name): NodeView => {
    const [agent, gone, drain, report] = [
      live.get(name),
      away.get(name),
      drains.get(name),
      reports.get(name),
    ];
    const { labels = {}, host = "" } = agent ?? known.get(name) ?? gone ?? {};
    const isCut = report !== undefined && report.incarnation === agent?.incarnation;
    return {
      ...{ name, state: stateOf(agent, drain !== undefined, isCut), labels, host },
      offSince: !agent && gone ? new Date(gone.since) : undefined,
      drain: drain && { at: new Date(drain.at), by: drain.by, reason: drain.reason },
      unreachable: isCut ? `From ${report.from}: ${report.error}` : undefined,
      recordsCalls: agent ? agent.records === true : known.has(name),
    };
  });
  return nodes.filter(({ labels }) => wanted.every(([name, value]) => labels[name] === value));
}

function stateOf(agent: AgentRecord | undefined, isDrained: boolean, isCut: boolean): NodeState {
  if (!agent) return "off";
  if (agent.leaving) return "leaving";
  if (isDrained && agent.records) return agent.drained ? "drained" : "draining";
  return isCut ? "unreachable" : "open";
}

/**
 * Lets a node finish its calls and gives it no new ones. Returns false if it was drained already.
 */
export async function drainNode(
  store: Store,
  clock: Clock,
  name: string,
  options: DrainNodeOptions = {},
): Promise<boolean> {
  requireKnownKeys("agents.drain", options, ["reason", "by", "wait"]);
  const record = encodeRecord({ at: clock.now(), ...whoAndWhy(options) });
  const waitMs =
    options.wait === undefined ? undefined : durationMs("wait", options.wait, 0, WAIT_MS_MAX);
  if (!(await requireNode(store, name)).recordsCalls) {
    throw new InvalidOptionsError(
      `Agent ${name} cannot be drained: its etask version is too old, or its store role ` +
        "lacks access to the required keys. Upgrade it, or stop it instead.",
    );
  }
  const key = drainKey(name);
  const [result] = await store.commit([
    { guards: [keyAbsent(key)], writes: [put(key, record)], witness: key },
  ]);
  // Calls by labels are not guarded by the key, so the agent has to know of it.
  await untilAgent(store, clock, name, CONFIRM_MS, ({ free }) => free === 0);
  if (
    waitMs !== undefined &&
    !(await untilAgent(store, clock, name, waitMs, ({ drained }) => drained))
  ) {
    throw new WaitTimeoutError(
      `Node ${name} still has running calls after ${waitMs} ms; it stays drained.`,
    );
  }
  return result?.applied === true;
}

/** Whether the agent's record came to be like that in time, or there is no agent. */
async function untilAgent(
  store: Store,
  clock: Clock,
  name: string,
  ms: number,
  holds: (agent: AgentRecord) => boolean | undefined,
): Promise<boolean> {
  for (const until = clock.monotonic() + ms; ; await clock.sleep(POLL_MS)) {
    const entry = await store.get(agentKey(name));
    const agent = entry && agentIn(entry);
    if (!agent || holds(agent)) return true;
    if (clock.monotonic() >= until) return false;
  }
}

/** Lets a drained node get calls again. Returns false if it was not drained. */
export async function resumeNode(store: Store, name: string): Promise<boolean> {
  if (!(await requireNode(store, name)).drain) return false;
  await store.commit([{ guards: [], writes: [del(drainKey(name))] }]);
  return true;
}

/** Removes a node that is off from the list, with its drain. */
export async function forgetNode(store: Store, name: string): Promise<void> {
  await requireNode(store, name);
  const writes = [nodeKey(name), awayKey(name), drainKey(name)].map(del);
  const [result] = await store.commit([{ guards: [keyAbsent(agentKey(name))], writes }]);
  if (result?.applied) return;
  throw new InvalidOptionsError(`Node ${name} has a live agent. Stop the agent first.`);
}

async function requireNode(store: Store, name: string): Promise<NodeView> {
  requireTaskName(name, "the node's name");
  const nodes = await listNodes(store);
  const node = nodes.find((each) => each.name === name);
  if (node) return node;
  const known =
    nodes.length === 0
      ? "there are no agents"
      : `known agents: ${firstFew(nodes.map((each) => each.name))}`;
  throw new InvalidOptionsError(`No agent named ${name} has registered; ${known}.`);
}
