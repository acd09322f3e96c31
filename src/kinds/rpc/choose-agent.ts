/**
 * Chooses which agent a worker calls, among those that match the task's agent name or labels.
 *
 * {@link narrowChoice} first adjusts the selector by the task's history: it pins the task to a node
 * that may still have its call (`only`), or excludes nodes on which it has failed (`except`).
 * {@link beginCallAtBestAgent} then picks the matching agent with the best rank.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { judgeNode } from "../../broker/nodes/judge-node.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Acceptance } from "../../task/nodes/acceptances.ts";
import { type NodeSelector, selects } from "../../task/nodes/node-selector.ts";
import { readDrainedNodes, readKnownNodes } from "../../task/nodes/nodes.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { type CallOptions, isByName } from "./call-options.ts";
import type { KnownAgent } from "./known-agent.ts";
import { PROTOCOL } from "./protocol.ts";
import { recallingAgent } from "./recalled-calls.ts";
import { AgentMethodUnknownError, AgentProtocolError, RpcDeniedError } from "./rpc-errors.ts";
import { isStartFailure } from "./start-failures.ts";

/** How long a retry waits for a busy node rather than go back to one on which it has failed. */
const BUSY_NODE_WAIT_MS = 3_600_000;
/** How long a retry waits for a busy node on which it has also failed, though longer ago. */
const SECOND_TRY_MS = 10_000;
/** The bounds of the pause after which a waiting retry looks at the nodes again. */
const REVIEW_MS_MIN = 2_000;
const REVIEW_MS_MAX = 60_000;
const AVOIDED_MAX = 16;

/**
 * The ranks of agents, best first. `RESERVED` has set a slot aside for this task, and `DRAINED_OK`
 * is drained but accepts it because of `whileDrained`. The first three can take the call now.
 */
const [RESERVED, READY, DRAINED_OK, BUSY, DRAINED, UNREACHABLE] = [0, 1, 2, 3, 4, 5];

type NarrowedChoice = Pick<CallOptions, "choice" | "reviewMs">;

/**
 * Narrows a task's label selector for this attempt. In order of priority, it selects: the node that
 * reports a call of the task from before a restore of the store; a node that may still run a call
 * that was presumed lost; or the nodes that can start the task's program and on which it has not
 * failed. `records` are those of the task's earlier calls.
 */
export async function narrowChoice(
  options: CallOptions,
  records: readonly Acceptance[],
): Promise<NarrowedChoice> {
  const { directory, choice, context } = options;
  if (!directory.isListed) await directory.untilListed(context.signal);
  if (isByName(choice)) return { choice };
  const recalling = recallingAgent(options);
  if (recalling?.isCallable) return { choice: { ...choice, only: recalling.name } };
  const agents = directory.find(choice).filter((agent) => agent.isCallable);
  if (!context.calls?.isRepeat)
    return { choice: without(choice, nodesUnableToStart(agents, [], options)) };
  const only = agents.find((agent) => records.some((call) => mayStillRun(call, agent)))?.name;
  return only ? { choice: { ...choice, only } } : avoidFailures(choice, agents, options);
}

/**
 * A call that was marked as lost may still run if the same agent process is back: had the method
 * ended, the agent would have stored that. A fully drained node runs no calls.
 */
function mayStillRun(call: Acceptance, { name, record }: KnownAgent): boolean {
  const isSameProcess = call.agent === name && call.record.incarnation === record.incarnation;
  return isSameProcess && call.record.end?.is === "lost" && !record.drained;
}

/**
 * Excludes the nodes on which the task has failed, provided that another node is ready, or is busy
 * and the task has not yet waited too long for it. After failures on A and then B, it tries to
 * avoid both, then only B, and then neither.
 */
async function avoidFailures(
  choice: NodeSelector,
  agents: readonly KnownAgent[],
  options: CallOptions,
): Promise<NarrowedChoice> {
  const { failedOn, notStartedOn, dueAt, deadlineAt } = await readFailures(options);
  const usable = failedOn.length > 0 ? await withoutDraining(agents, options) : agents;
  const waitedMs = options.directory.runtime.clock.now() - dueAt;
  // Wait at most half of the time until the deadline, to leave the rest for the attempt.
  const longWaitMs = Math.min(BUSY_NODE_WAIT_MS, (deadlineAt - dueAt) / 2);
  const shortWaitMs = Math.min(longWaitMs, SECOND_TRY_MS);
  const broken = nodesUnableToStart(usable, waitedMs < longWaitMs ? notStartedOn : [], options);
  for (let count = failedOn.length; count > 0; count -= 1) {
    const avoided = [...failedOn.slice(0, count), ...broken];
    const waitMs = count === failedOn.length ? longWaitMs : shortWaitMs;
    const worstRank = waitedMs < waitMs ? BUSY : DRAINED_OK;
    if (bestRank(usable, avoided, options) > worstRank) continue;
    return { choice: without(choice, avoided), reviewMs: reviewMsOf(waitedMs, waitMs) };
  }
  return { choice: without(choice, broken), reviewMs: reviewMsOf(waitedMs, longWaitMs) };
}

/** The best rank among the agents that are not `avoided`; infinite if there are none. */
function bestRank(agents: readonly KnownAgent[], avoided: readonly string[], options: CallOptions) {
  const others = agents.filter(({ name }) => !avoided.includes(name));
  return Math.min(...others.map((agent) => rankOf(agent, options)));
}

/**
 * How long until the task chooses again: a quarter of the time waited so far, within bounds, so
 * that a long wait costs little. The pause does not go past the end of the wait (`waitMs`).
 */
function reviewMsOf(waitedMs: number, waitMs: number): number {
  const pauseMs = Math.min(Math.max(REVIEW_MS_MIN, waitedMs / 4), REVIEW_MS_MAX);
  return waitedMs < waitMs ? Math.min(pauseMs, Math.ceil(waitMs - waitedMs)) : REVIEW_MS_MIN;
}

/**
 * Removes busy agents that are being drained. Their own key shows them only as busy, so this reads
 * the drains from the store.
 */
async function withoutDraining(agents: readonly KnownAgent[], options: CallOptions) {
  const { context, directory } = options;
  const isBusy = (agent: KnownAgent) => rankOf(agent, options) === BUSY;
  if (context.calls?.whileDrained || !agents.some(isBusy)) return agents;
  const read = () => readDrainedNodes(context.store);
  const drains = await untilAnswered(read, directory.runtime, context.signal);
  return agents.filter((agent) => !(isBusy(agent) && drains.has(agent.name)));
}

/**
 * The nodes that could not start the method's program, for this task (`notStartedOn`) or lately for
 * others. Such nodes fail at once and so are always free, which would attract every call. The list
 * is empty if no other node could take the call, now or once it has a free slot.
 */
function nodesUnableToStart(
  agents: readonly KnownAgent[],
  notStartedOn: readonly string[],
  options: CallOptions,
): string[] {
  const failing = agents.filter(({ startFailures }) => startFailures.keepsFailing(options.method));
  const broken = [...notStartedOn, ...failing.map(({ name }) => name)];
  return broken.length > 0 && bestRank(agents, broken, options) <= BUSY ? broken : [];
}

function without(choice: NodeSelector, nodes: readonly string[]): NodeSelector {
  if (nodes.length === 0) return choice;
  return { ...choice, except: [...new Set(nodes)].slice(0, AVOIDED_MAX) };
}

/**
 * The nodes on which the task has failed, the latest first; those of them that could not start its
 * program; when its retry was due; and its deadline.
 */
async function readFailures({ context, directory }: CallOptions) {
  const read = () => readRecords(context.store, context.id);
  const { task } = await untilAnswered(read, directory.runtime, context.signal);
  const failures = (task?.attempts ?? [])
    .filter(({ outcome }) => outcome === "failed" || outcome === "timeout")
    .reverse();
  const nodes = new Set(failures.flatMap(({ agent }) => agent ?? []));
  const { retryAt, endedAt = 0 } = failures[0] ?? {};
  const failedOn = [...nodes].slice(0, AVOIDED_MAX);
  const notStartedOn = failedOn.filter((node) =>
    isStartFailure(failures.find(({ agent }) => agent === node)?.error),
  );
  const deadlineAt = task?.spec.deadlineAt ?? Number.POSITIVE_INFINITY;
  return { failedOn, notStartedOn, dueAt: retryAt ?? endedAt, deadlineAt };
}

/**
 * Chooses the live agent to call; `undefined` if there is none. Among those of the best rank, it is
 * the one with the fewest calls from here, and then a random one. The call counts from now on, so
 * that concurrent choices see it: call the agent's `endCall` when it is over.
 *
 * @throws AgentMethodUnknownError, AgentProtocolError or RpcDeniedError if there are live agents,
 *   but no known node can take the call.
 */
export async function beginCallAtBestAgent(options: CallOptions): Promise<KnownAgent | undefined> {
  const { directory, choice, tls, context } = options;
  const capable = directory.find(choice).filter((agent) => canServe(agent, options));
  if (capable.length === 0) {
    await requireCompatibleNode(options);
    return undefined;
  }
  if (capable.length > 1) for (const agent of capable) agent.recheck(tls, context.store);
  const bestRanked = minimaBy(capable, (agent) => rankOf(agent, options));
  const leastUsed = minimaBy(bestRanked, ({ openCalls }) => openCalls);
  const agent = leastUsed[Math.floor(directory.runtime.random.next() * leastUsed.length)];
  agent?.beginCall();
  return agent;
}

/** Whether an agent would accept the call now, as far as is known. */
export function wouldAccept(agent: KnownAgent, options: CallOptions): boolean {
  if (!canServe(agent, options)) return false;
  return agent.isReady(options.context.idle) && rankOf(agent, options) <= DRAINED_OK;
}

function canServe(agent: KnownAgent, options: CallOptions): boolean {
  return agent.isCallable && !incompatibilityOf([agent], options);
}

/**
 * An agent's rank for this call. A full agent is still a candidate, because refusing a call is what
 * makes it report when it has capacity again.
 */
function rankOf(agent: KnownAgent, { context: { calls, idle } }: CallOptions): number {
  const { drained, freeWhileDrained, free } = agent.record;
  const { condition } = judgeNode({
    isOff: !agent.isCallable,
    isUnreachable: agent.health === "unresponsive",
    isDrained: Boolean(drained || freeWhileDrained),
    isFull: !agent.isReady(idle) || free === 0,
  });
  if (condition === "down") return UNREACHABLE;
  if (agent.name === calls?.reserved) return RESERVED;
  if (condition !== "drained") return condition === "busy" ? BUSY : READY;
  return freeWhileDrained && calls?.whileDrained ? DRAINED_OK : DRAINED;
}

function minimaBy<T>(all: readonly T[], measure: (each: T) => number): T[] {
  const best = Math.min(...all.map(measure));
  return all.filter((each) => measure(each) === best);
}

/**
 * Throws if matching agents are live but none supports the call, unless a matching node is offline
 * and might support it when it returns.
 */
async function requireCompatibleNode(options: CallOptions): Promise<void> {
  const { directory, choice, context } = options;
  const unnarrowed = isByName(choice) ? choice : { labels: choice.labels };
  const agents = directory.find(unnarrowed).filter((agent) => agent.isCallable);
  const error = agents.length > 0 ? incompatibilityOf(agents, options) : undefined;
  if (!error) return;
  if (isByName(choice)) throw error;
  const read = () => readKnownNodes(context.store);
  const nodes = await untilAnswered(read, directory.runtime, context.signal);
  const offline = [...nodes].filter(([name]) => !agents.some((agent) => agent.name === name));
  if (!offline.some(([name, node]) => selects(choice, name, node))) throw error;
}

/** Why none of these agents can take the call; `undefined` if one can. */
function incompatibilityOf(agents: readonly KnownAgent[], options: CallOptions): Error | undefined {
  const { method, tls } = options;
  const sameProtocol = agents.filter(({ record }) => record.protocol === PROTOCOL);
  const withMethod = sameProtocol.filter(({ record }) => record.methods.includes(method));
  if (withMethod.some(({ record }) => record.tls === (tls !== undefined))) return undefined;
  const closest = (withMethod[0] ?? sameProtocol[0] ?? agents[0]) as KnownAgent;
  const { description: text, record } = closest;
  if (sameProtocol.length === 0) {
    return new AgentProtocolError(
      `The ${text} uses protocol version ${record.protocol}, but this worker uses ` +
        `version ${PROTOCOL}.`,
    );
  }
  if (withMethod.length === 0) {
    const methods = firstFew(record.methods);
    return new AgentMethodUnknownError(`The ${text} has no method ${method}; it has ${methods}.`);
  }
  // A task with certificates must never talk without TLS, whatever the store says.
  const mismatch = record.tls
    ? "requires TLS: set tls on the task"
    : "does not use TLS, but the task does: set tls on the agent too";
  return new RpcDeniedError(`The ${text} ${mismatch}.`);
}
