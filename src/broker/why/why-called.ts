/**
 * Explains for `why` a task that waits for an agent, whose node may be busy, drained, unreachable
 * or offline. If the task names its agent, the records of that agent are read. If it selects nodes
 * by labels, the matching node that is closest to taking the task is explained, and the others are
 * counted.
 *
 * `seen` is the task as redacted for the reader. If its `waitsFor` is missing, the reader may not
 * see agent names or labels, and the texts say "its agent" instead.
 */
import { groupBy } from "../../base/collections/group-by.ts";
import { byWhom } from "../../base/text/by-whom.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { restartKey } from "../../task/keys/call-keys.ts";
import { agentKey, awayKey } from "../../task/keys/keyspace.ts";
import type { AgentChoice } from "../../task/keys/names.ts";
import { drainKey, unreachableKey } from "../../task/keys/node-keys.ts";
import {
  decodeSelector,
  labelsText,
  type NodeSelector,
  selects,
} from "../../task/nodes/node-selector.ts";
import { readKnownNodes } from "../../task/nodes/nodes.ts";
import { listLiveAgents } from "../../task/read/live-agents.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import {
  decodeAgent,
  decodeAway,
  decodeDrain,
  decodeRestart,
  decodeUnreachable,
} from "../../task/records/decode-members.ts";
import type { AgentRecord } from "../../task/records/member-records.ts";
import { type NodeCall, readRecordedCalls, withStrayCalls } from "../nodes/calls.ts";
import { type NodeFaults, readNodeFaults } from "../nodes/faults.ts";
import { judgeNode } from "../nodes/judge-node.ts";
import { listNodes, type NodeState, type NodeView, signsOfNode } from "../nodes/list.ts";
import { readReboots } from "../nodes/reboots.ts";
import { CHANGES } from "./changes.ts";
import { because, stalled, type WhyReason, type WhyRemedy } from "./reason.ts";

const LIST_AGENTS = "etask agents list";

/** `calls` names the agent, or selects it by labels. `seen` is the redacted task. */
export async function whyCalled(
  store: Store,
  now: number,
  calls: AgentChoice,
  seen: TaskView,
): Promise<WhyReason> {
  if (typeof calls === "string") return whyAtAgent(store, now, calls, seen);
  const selector = decodeSelector(calls.labels);
  // An earlier call ties the task to one node: `only` may still run that call, and `after` does.
  const { after, only = after } = selector;
  if (only === undefined) return whyByLabels(store, now, selector, seen);
  const running =
    after && (await store.get(agentKey(after))) && (await readRecordedCalls(store, after));
  if (!running) return whyAtAgent(store, now, only, seen);
  const name = seen.waitsFor === undefined ? "its agent" : `agent ${only}`;
  const own = running.filter(({ id }) => id === seen.id);
  const text = `It is waiting for an earlier call to end on ${name}`;
  return whyBusy(text, own, agentCommand("get", only, seen), now);
}

/** The words for the states of nodes, in the order in which a task can expect to get one. */
const STATE_WORDS: Readonly<Record<NodeState, string>> = {
  open: "busy",
  leaving: "stopping",
  unreachable: "unreachable",
  draining: "drained",
  drained: "drained",
  off: "off",
};

function stateWord(node: NodeView): string {
  const { condition } = judgeNode(signsOfNode(node));
  if (condition === "down") return node.state === "off" ? "off" : "unreachable";
  return condition === "rebooting" ? condition : STATE_WORDS[node.state];
}

/** Explains the node that is nearest to taking the task, and counts all that could. */
async function whyByLabels(
  store: Store,
  now: number,
  selector: NodeSelector,
  seen: TaskView,
): Promise<WhyReason> {
  const { labels, method, except } = selector;
  const [views, known, live] = await Promise.all([
    listNodes(store, { labels }),
    readKnownNodes(store),
    listLiveAgents(store),
  ]);
  const states = Object.keys(STATE_WORDS);
  const recordOf = (view: NodeView) => live.get(view.name) ?? known.get(view.name) ?? view;
  const nodes = views
    .filter((view) => selects({ labels, method, except }, view.name, recordOf(view)))
    .sort((a, b) => states.indexOf(a.state) - states.indexOf(b.state));
  const hasLabels = Object.keys(labels).length > 0;
  const these = seen.waitsFor === undefined ? "its labels" : `the labels ${labelsText(labels)}`;
  if (!nodes[0]) {
    const lacks =
      views.length > 0 ? `${hasLabels ? `${these} and ` : ""}the method ${method}` : these;
    const text = hasLabels || views.length > 0 ? `no node has ${lacks}` : "no node has registered";
    return because(
      "no-such-agent",
      `It is waiting for an agent, but ${text}`,
      `${LIST_AGENTS} --all`,
    );
  }
  const faultsOf = nodes[0].drain && (await readNodeFaults(store, now));
  const nearest = (faultsOf && nodes.find((node) => mayResume(node, faultsOf))) || nodes[0];
  const reason = await whyAtAgent(store, now, nearest.name, seen);
  if (nodes.length === 1) return reason;
  const counts = [...groupBy(nodes, stateWord)].map(
    ([word, { length }]) => `${length} ${length === 1 ? "is" : "are"} ${word}`,
  );
  const all = `Any of ${nodes.length} nodes${hasLabels ? ` with ${these}` : ""} will do: ${counts.join(", ")}`;
  return { ...reason, text: `${reason.text}. ${all}` };
}

/** Whether a drained node is healthy enough that resuming it can be advised. */
function mayResume(node: NodeView, faultsOf: NodeFaults): boolean {
  return judgeNode({ ...signsOfNode(node), ...faultsOf(node.name) }).advice === "resumeAgent";
}

/** Explains the wait for the agent named `calls`: it is drained, unreachable, busy or offline. */
async function whyAtAgent(
  store: Store,
  now: number,
  calls: string,
  seen: TaskView,
): Promise<WhyReason> {
  // The name and labels of the agent are hidden from readers who may not see the task's input.
  const mayShowName = seen.waitsFor !== undefined;
  const name = mayShowName ? `agent ${calls}` : "its agent";
  const entry = await store.get(agentKey(calls));
  const agent = entry && readOr(entry, decodeAgent);
  const [drain, report] = await Promise.all([
    store.get(drainKey(calls)),
    store.get(unreachableKey(calls)),
  ]);
  const unreachable = report && readOr(report, decodeUnreachable);
  // A report that the agent is unreachable counts only for the agent's current process.
  const isUnreachable = unreachable !== undefined && unreachable.incarnation === agent?.incarnation;
  // A task with `whileDrained` may use a drained node, unless its agent lacks that feature.
  const isTooOld = seen.whileDrained && agent?.drained && agent.freeWhileDrained === undefined;
  if (drain && (!agent || agent.records) && (!seen.whileDrained || isTooOld)) {
    const old = isTooOld ? "is too old for whileDrained, and " : "";
    const by = byWhom(readOr(drain, decodeDrain) ?? {});
    const text = `It is waiting for ${name}, which ${old}is drained${by}`;
    const faults = (await readNodeFaults(store, now))(calls);
    const verdict = judgeNode({ isOff: !agent, isUnreachable, isDrained: true, ...faults });
    if (verdict.advice) return because("agent-drained", text, agentCommand("resume", calls, seen));
    const trouble = verdict.condition === "down" ? "is down" : "has been failing";
    return because(
      "agent-drained",
      `${text}. The node ${trouble}`,
      agentCommand("get", calls, seen),
    );
  }
  if (isUnreachable) {
    const why = mayShowName ? ` from ${unreachable.from}: ${unreachable.error}` : "";
    const text = `It is waiting for ${name}, which is registered but unreachable${why}`;
    return because("agent-unreachable", text, LIST_AGENTS);
  }
  if (agent) {
    const free = drain && seen.whileDrained ? (agent.freeWhileDrained ?? 0) : agent.free;
    const text = `It is waiting for ${name}, which ${busyText(agent, free, seen)}`;
    const occupants = await withStrayCalls(store, calls, await readRecordedCalls(store, calls));
    const inTheWay = occupants.filter(({ id }) => free === 0 || id === seen.id);
    return whyBusy(text, inTheWay, agentCommand("get", calls, seen), now);
  }
  const where = await absenceText(store, now, calls, seen.id);
  return because("agent-away", `It is waiting for ${name}, ${where}`, `${LIST_AGENTS} --all`);
}

/** Says since when an agent is away, or that another task is rebooting its node. */
async function absenceText(store: Store, now: number, calls: string, id: string): Promise<string> {
  const [away, restart, reboots] = await Promise.all([
    store.get(awayKey(calls)),
    store.get(restartKey(calls, id)),
    readReboots(store, new Map(), new Map(), calls),
  ]);
  const reboot = reboots.get(calls);
  if (!restart && reboot && !reboot.overdue) {
    return `which is rebooting, and is due back in ${leftText(reboot.until.getTime(), now)}`;
  }
  const since = away && readOr(away, decodeAway)?.since;
  const { by } = (restart && readOr(restart, decodeRestart)) ?? {};
  const until =
    by === undefined
      ? ""
      : `; the task stopped it, and fails unless it is back in ${leftText(by, now)}`;
  const where =
    since === undefined
      ? "which is offline and has not been seen recently"
      : `which has been offline since ${new Date(since).toISOString()} ` +
        `(${ageText(now - since)})`;
  return `${where}${until}`;
}

/** The command to show or resume an agent, or to list all if the reader may not see its name. */
function agentCommand(verb: "get" | "resume", name: string, { waitsFor }: TaskView): WhyRemedy {
  if (waitsFor === undefined) return LIST_AGENTS;
  return verb === "resume" ? CHANGES.resumeAgent(name) : `etask agents get ${name}`;
}

/**
 * Names the calls that occupy the agent. If one of them still runs although its attempt has ended,
 * names only that one, and marks the reason as stalled.
 */
function whyBusy(
  text: string,
  calls: readonly NodeCall[],
  remedy: WhyRemedy,
  now: number,
): WhyReason {
  if (calls.length === 0) return because("agent-busy", text);
  const hung = calls.find(({ status }) => status === "abandoned");
  if (!hung) {
    return because("agent-busy", `${text}: it runs ${firstFew(calls.map(({ id }) => id))}`, remedy);
  }
  const age = ageText(now - hung.startedAt.getTime());
  return stalled(
    because("agent-busy", text, remedy),
    `The method of task ${hung.id} has been running for ${age}, ` +
      "although its attempt has ended. End it on the node, or restart the agent, which " +
      "interrupts its other calls unless you drain the node first",
  );
}

/** Why a live agent has not taken the task. `room` is its host's headroom for idle tasks. */
function busyText(
  { leaving, room }: AgentRecord,
  free: number | undefined,
  { when }: TaskView,
): string {
  if (leaving) return "is stopping";
  if (free === 0) return "is at its concurrency limit";
  if (when === "idle" && room?.idle === false) {
    return `has no capacity for idle tasks: ${room.why.join(", ")}`;
  }
  return "has free capacity: the task continues within seconds";
}

function leftText(by: number, now: number): string {
  return ageText(Math.max(0, by - now));
}
