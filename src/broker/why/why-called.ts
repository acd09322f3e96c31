/**
 * Explains for `why` a task that waits for an agent, whose node may be busy, drained, unreachable
 * or offline. If the task selects nodes by labels, the matching node that is closest to taking the
 * task is explained, and the others are counted.
 */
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
import type { AgentRecord } from "../../task/records/process-records.ts";
import {
  decodeAgent,
  decodeAway,
  decodeDrain,
  decodeRestart,
  decodeUnreachable,
} from "../../task/records/process-records.ts";
import { type NodeCall, readRecordedCalls, withLostCalls } from "../nodes/calls.ts";
import { type NodeFaults, readNodeFaults } from "../nodes/faults.ts";
import { judgeNode } from "../nodes/judge-node.ts";
import { flagsOfNode, listNodes, type NodeState, type NodeView } from "../nodes/list.ts";
import { readReboots } from "../nodes/reboots.ts";
import { CHANGES } from "./changes.ts";
import { because, stalled, type WhyReason, type WhyRemedy, withDetails } from "./reason.ts";

const LIST_AGENTS = "etask agents list";

/** What ends a method that runs on after its attempt. */
export const ABANDONED_CALL: string =
  "Such a method runs until it is ended on the node, or until the agent restarts, which " +
  "interrupts its other calls unless the node is drained first";

/** `choice` names the agent, or selects it by labels. `task` may be redacted for the reader. */
export async function whyCalled(
  store: Store,
  now: number,
  choice: AgentChoice,
  task: TaskView,
): Promise<WhyReason> {
  if (typeof choice === "string") return whyAtAgent(store, now, choice, task);
  const selector = decodeSelector(choice.labels);
  // An earlier call of the task ties it to a node. It may go `only` to a node that may still run
  // that call. If a node is known to run it, the task goes anywhere, but `after` its end.
  const { only, after } = selector;
  const node = only ?? after;
  if (node === undefined) return whyByLabels(store, now, selector, task);
  if (!after || !(await store.get(agentKey(after)))) return whyAtAgent(store, now, node, task);
  const earlierCalls = (await readRecordedCalls(store, after)).filter(({ id }) => id === task.id);
  const text = `It is waiting for an earlier call to end on ${agentText(node, task)}`;
  return whyBusy(text, earlierCalls, showAgent(node, task), now);
}

/** The names and labels of agents are hidden from readers who may not see the task's input. */
function isRedacted({ waitsFor }: TaskView): boolean {
  return waitsFor === undefined;
}

function agentText(name: string, task: TaskView): string {
  return isRedacted(task) ? "its agent" : `agent ${name}`;
}

function showAgent(name: string, task: TaskView): WhyRemedy {
  return isRedacted(task) ? LIST_AGENTS : `etask agents get ${name}`;
}

/** The words for the states of nodes, in the order in which a task can expect to get one. */
const STATE_WORDS: Readonly<Record<NodeState, string>> = {
  open: "busy",
  closed: "closed for a reboot",
  leaving: "stopping",
  unreachable: "unreachable",
  draining: "drained",
  drained: "drained",
  off: "off",
};

function stateWord(node: NodeView): string {
  const { condition } = judgeNode(flagsOfNode(node));
  if (condition === "down") return node.state === "off" ? "off" : "unreachable";
  return condition === "rebooting" ? condition : STATE_WORDS[node.state];
}

/** Explains the node that is nearest to taking the task, and counts all that could. */
async function whyByLabels(
  store: Store,
  now: number,
  selector: NodeSelector,
  task: TaskView,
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
  const ofLabels = isRedacted(task) ? "its labels" : `the labels ${labelsText(labels)}`;
  if (!nodes[0]) {
    const needs = hasLabels ? [ofLabels] : [];
    if (views.length > 0) needs.push(`the method ${method}`);
    const lack = needs.length > 0 ? `no node has ${needs.join(" and ")}` : "no node has registered";
    const text = `It is waiting for an agent, but ${lack}`;
    return because("no-such-agent", text, `${LIST_AGENTS} --all`);
  }
  // If the best node is drained, prefer one that the reader can be advised to resume.
  const faultsOf = nodes[0].drain && (await readNodeFaults(store, now));
  const nearest = (faultsOf && nodes.find((node) => mayResume(node, faultsOf))) || nodes[0];
  const reason = await whyAtAgent(store, now, nearest.name, task);
  if (nodes.length === 1) return reason;
  const counts = [...Map.groupBy(nodes, stateWord)].map(
    ([word, { length }]) => `${length} ${length === 1 ? "is" : "are"} ${word}`,
  );
  const all = `Any of ${nodes.length} nodes${hasLabels ? ` with ${ofLabels}` : ""} will do: ${counts.join(", ")}`;
  return { ...reason, text: `${reason.text}. ${all}` };
}

/** Whether a drained node is healthy enough that resuming it can be advised. */
function mayResume(node: NodeView, faultsOf: NodeFaults): boolean {
  return judgeNode({ ...flagsOfNode(node), ...faultsOf(node.name) }).advice === "resumeAgent";
}

/** Explains the wait for one agent: it is drained, unreachable, busy or offline. */
async function whyAtAgent(
  store: Store,
  now: number,
  name: string,
  task: TaskView,
): Promise<WhyReason> {
  const waits = `It is waiting for ${agentText(name, task)}, which`;
  const entry = await store.get(agentKey(name));
  const agent = entry && readOr(entry, decodeAgent);
  const [drain, report] = await Promise.all([
    store.get(drainKey(name)),
    store.get(unreachableKey(name)),
  ]);
  const unreachable = report && readOr(report, decodeUnreachable);
  // A report that the agent is unreachable counts only for the agent's current process.
  const isUnreachable = unreachable !== undefined && unreachable.incarnation === agent?.incarnation;
  // An agent obeys a drain only if it `records` its calls.
  const isDrained = drain && (!agent || agent.records);
  // A task with `whileDrained` may use a drained node, unless its agent lacks that feature.
  const isTooOld = task.whileDrained && agent?.drained && agent.freeWhileDrained === undefined;
  if (isDrained && (!task.whileDrained || isTooOld)) {
    const tooOld = isTooOld ? "is too old for whileDrained, and " : "";
    const text = `${waits} ${tooOld}is drained${byWhom(readOr(drain, decodeDrain) ?? {})}`;
    const faults = (await readNodeFaults(store, now))(name);
    const verdict = judgeNode({ isOff: !agent, isUnreachable, isDrained: true, ...faults });
    const resume = isRedacted(task) ? LIST_AGENTS : CHANGES.resumeAgent(name);
    if (verdict.advice) return because("agent-drained", text, resume);
    const trouble = verdict.condition === "down" ? "is down" : "has been failing";
    return because("agent-drained", `${text}. The node ${trouble}`, showAgent(name, task));
  }
  if (isUnreachable) {
    const why = isRedacted(task) ? "" : ` from ${unreachable.from}: ${unreachable.error}`;
    const text = `${waits} is registered but unreachable${why}`;
    return because("agent-unreachable", text, LIST_AGENTS);
  }
  if (agent) {
    const free = drain && task.whileDrained ? (agent.freeWhileDrained ?? 0) : agent.free;
    const calls = await withLostCalls(store, name, await readRecordedCalls(store, name));
    const inTheWay = calls.filter(({ id }) => free === 0 || id === task.id);
    return whyBusy(`${waits} ${busyText(agent, free, task)}`, inTheWay, showAgent(name, task), now);
  }
  const absence = await absenceText(store, now, name, task.id);
  return because("agent-away", `${waits} ${absence}`, `${LIST_AGENTS} --all`);
}

/** Says since when an agent is away, or that another task than `id` is rebooting its node. */
async function absenceText(store: Store, now: number, name: string, id: string): Promise<string> {
  const [away, ownRestart, reboots] = await Promise.all([
    store.get(awayKey(name)),
    store.get(restartKey(name, id)),
    readReboots(store, new Map(), new Map(), name),
  ]);
  const timeUntil = (at: number) => ageText(Math.max(0, at - now));
  const reboot = reboots.get(name);
  if (!ownRestart && reboot && !reboot.overdue) {
    return `is rebooting, and is due back in ${timeUntil(reboot.until.getTime())}`;
  }
  const since = away && readOr(away, decodeAway)?.since;
  const deadline = ownRestart && readOr(ownRestart, decodeRestart)?.by;
  const offline =
    since === undefined
      ? "is offline and has not been seen recently"
      : `has been offline since ${new Date(since).toISOString()} (${ageText(now - since)})`;
  if (deadline === undefined) return offline;
  return `${offline}; the task stopped it, and fails unless it is back in ${timeUntil(deadline)}`;
}

/**
 * Names the calls that occupy the agent. If one of them still runs although its attempt has ended,
 * names only that one, and marks the reason as stalled.
 */
function whyBusy(text: string, calls: readonly NodeCall[], remedy: WhyRemedy, now: number) {
  if (calls.length === 0) return because("agent-busy", text);
  const hung = calls.find(({ status }) => status === "abandoned");
  if (!hung) {
    return because("agent-busy", `${text}: it runs ${firstFew(calls.map(({ id }) => id))}`, remedy);
  }
  const age = ageText(now - hung.startedAt.getTime());
  const evidence = `The method of task ${hung.id} has been running for ${age}, although its attempt has ended`;
  return withDetails(stalled(because("agent-busy", text, remedy), evidence), [ABANDONED_CALL]);
}

/** Why a live agent has not taken the task. `room` is its host's headroom for idle tasks. */
function busyText(agent: AgentRecord, free: number | undefined, { when }: TaskView) {
  const { leaving, room, waitingReboots = [] } = agent;
  if (leaving) return "is stopping";
  if (waitingReboots.length > 0) return "is closed for a reboot";
  if (free === 0) return "is at its concurrency limit";
  if (when === "idle" && room?.idle === false) {
    return `has no capacity for idle tasks: ${room.why.join(", ")}`;
  }
  return "has free capacity: the task continues within seconds";
}
