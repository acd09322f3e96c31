/**
 * Chooses which agent a worker calls, among those that match the task's agent name or labels.
 *
 * There are two steps. {@link narrowChoice} uses the task's history to adjust its selector: it pins
 * the task to a node that may still have its call (`only`), or excludes nodes on which it has
 * failed (`except`). {@link chooseAgent} then picks the best matching agent by rank: ready before
 * busy, busy before drained, and unreachable last.
 *
 * An agent is `open` if it is registered and not leaving. An `Acceptance` is the record that an
 * agent writes to the store when it accepts a call.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { judgeNode } from "../../broker/nodes/judge-node.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Acceptance } from "../../task/nodes/acceptances.ts";
import { type NodeSelector, selects } from "../../task/nodes/node-selector.ts";
import { readDrainedNodes, readKnownNodes } from "../../task/nodes/nodes.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { CallOptions } from "./call-options.ts";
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
 * Narrows a task's label selector for this attempt. In order of priority, it selects: the node that
 * reports a call of the task from before a restore of the store; a node that may still run a call
 * that was presumed lost; or the nodes that can start the task's program and on which it has not
 * failed. `records` are those of the task's earlier calls.
 */
export async function narrowChoice(
  options: CallOptions,
  records: readonly Acceptance[],
): Promise<Pick<CallOptions, "choice" | "reviewMs">> {
  const { directory, choice, context } = options;
  if (!directory.known) await directory.listed(context.signal);
  if (typeof choice === "string") return { choice };
  const recalling = recallingAgent(options);
  if (recalling?.open) return { choice: { ...choice, only: recalling.name } };
  const open = directory.find(choice).filter((agent) => agent.open);
  if (!context.calls?.isRepeat)
    return { choice: without(choice, nodesUnableToStart(open, [], options)) };
  // A call that was marked as lost may still run if the same agent process is back: had the method
  // ended, the agent would have stored that. A fully drained node runs no calls.
  const mayRun = ({ name, record: life }: KnownAgent) =>
    records.some(({ agent, record }) => {
      const isLost = record.end?.is === "lost" && record.incarnation === life.incarnation;
      return agent === name && isLost && !life.drained;
    });
  const only = open.find(mayRun)?.name;
  return only ? { choice: { ...choice, only } } : avoidFailures(choice, open, options);
}

/**
 * Excludes the nodes on which the task has failed, provided that another node is ready, or is busy
 * and the task has not yet waited too long for it.
 */
async function avoidFailures(
  choice: NodeSelector,
  open: readonly KnownAgent[],
  options: CallOptions,
): Promise<Pick<CallOptions, "choice" | "reviewMs">> {
  const { failedAt, notStartedAt, dueAt, deadlineAt } = await readFailures(options);
  const usable = failedAt.length > 0 ? await withoutDraining(open, options) : open;
  const waitedMs = options.directory.runtime.clock.now() - dueAt;
  // The attempt itself gets the other half of the time that is left.
  const busyWaitMs = Math.min(BUSY_NODE_WAIT_MS, (deadlineAt - dueAt) / 2);
  const broken = nodesUnableToStart(usable, waitedMs < busyWaitMs ? notStartedAt : [], options);
  // Tries to avoid all failed nodes. If none is left, allows them one by one, oldest failure first.
  for (let except = failedAt; except.length > 0; except = except.slice(0, -1)) {
    const waitMs = except === failedAt ? busyWaitMs : Math.min(busyWaitMs, SECOND_TRY_MS);
    const avoided = [...except, ...broken];
    const isSuitable = (agent: KnownAgent) =>
      !avoided.includes(agent.name) &&
      rankOf(agent, options) <= (waitedMs < waitMs ? BUSY : DRAINED_OK);
    if (!usable.some(isSuitable)) continue;
    return { choice: without(choice, avoided), reviewMs: reviewMsOf(waitedMs, waitMs) };
  }
  return { choice: without(choice, broken), reviewMs: reviewMsOf(waitedMs, busyWaitMs) };
}

/**
 * How long until the task chooses again: a quarter of the time waited so far, within bounds, so
 * that a long wait costs little. While the wait (`waitMs`) lasts, the pause does not go past its
 * end.
 */
function reviewMsOf(waitedMs: number, waitMs: number): number {
  const pauseMs = Math.min(Math.max(REVIEW_MS_MIN, waitedMs / 4), REVIEW_MS_MAX);
  return waitedMs < waitMs ? Math.min(pauseMs, Math.ceil(waitMs - waitedMs)) : REVIEW_MS_MIN;
}

/**
 * Removes busy agents that are being drained. Their own key shows them only as busy, so this reads
 * the drains from the store.
 */
async function withoutDraining(open: readonly KnownAgent[], options: CallOptions) {
  const { context, directory } = options;
  const isBusy = (agent: KnownAgent) => rankOf(agent, options) === BUSY;
  if (context.calls?.whileDrained || !open.some(isBusy)) return open;
  const read = () => readDrainedNodes(context.store);
  const drains = await untilAnswered(read, directory.runtime, context.signal);
  return open.filter((agent) => !(isBusy(agent) && drains.has(agent.name)));
}

/**
 * The nodes that could not start the method's program, for this task (`notStartedAt`) or lately for
 * others. Such nodes fail at once and so are always free, which would attract every call. The list
 * is empty if no other node could take the call, now or once it has a free slot.
 */
function nodesUnableToStart(
  open: readonly KnownAgent[],
  notStartedAt: readonly string[],
  options: CallOptions,
): string[] {
  const failing = open.filter(({ startFailures }) => startFailures.keepsFailing(options.method));
  const broken = [...notStartedAt, ...failing.map(({ name }) => name)];
  const isSuitable = (agent: KnownAgent) =>
    !broken.includes(agent.name) && rankOf(agent, options) <= BUSY;
  return broken.length > 0 && open.some(isSuitable) ? broken : [];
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
  const failedAt = [...nodes].slice(0, AVOIDED_MAX);
  const notStartedAt = failedAt.filter((node) =>
    isStartFailure(failures.find(({ agent }) => agent === node)?.error),
  );
  const deadlineAt = task?.spec.deadlineAt ?? Number.POSITIVE_INFINITY;
  return { failedAt, notStartedAt, dueAt: retryAt ?? endedAt, deadlineAt };
}

/**
 * Chooses the live agent to call; `undefined` if there is none. Among those of the best rank, it is
 * the one with the fewest calls from here, and then a random one. The call counts from now on, so
 * that concurrent choices see it: call the agent's `end` when it is over.
 *
 * @throws AgentMethodUnknownError, AgentProtocolError or RpcDeniedError if there are live agents,
 *   but no known node can take the call.
 */
export async function chooseAgent(options: CallOptions): Promise<KnownAgent | undefined> {
  const { directory, choice, tls, context } = options;
  const able = directory.find(choice).filter((it) => it.open && !inabilityOf([it], options));
  if (able.length === 0) return void (await requireAbleNode(options));
  if (able.length > 1) for (const agent of able) agent.recheck(tls, context.store);
  const candidates = minimaBy(
    minimaBy(able, (agent) => rankOf(agent, options)),
    ({ calls }) => calls,
  );
  const agent = candidates[Math.floor(directory.runtime.random.next() * candidates.length)];
  if (agent) agent.calls += 1;
  return agent;
}

/** Whether an agent would accept the call now, as far as is known. */
export function wouldAccept(agent: KnownAgent, options: CallOptions): boolean {
  const isAble = agent.open && !inabilityOf([agent], options);
  return isAble && agent.isReady(options.context.idle) && rankOf(agent, options) <= DRAINED_OK;
}

/**
 * The ranks of agents, best first. `RESERVED` is the agent that was set aside for this task, and
 * `DRAINED_OK` a drained agent that accepts it because of `whileDrained`.
 */
const [RESERVED, READY, DRAINED_OK, BUSY, DRAINED, UNREACHABLE] = [0, 1, 2, 3, 4, 5];

/**
 * An agent's rank for this call. A full agent is still a candidate, because refusing a call is what
 * makes it report when it has capacity again.
 */
function rankOf(agent: KnownAgent, { context: { calls, idle } }: CallOptions): number {
  const { drained, freeWhileDrained, free } = agent.record;
  const { condition } = judgeNode({
    isOff: !agent.open,
    isUnreachable: agent.trust === "suspect",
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
async function requireAbleNode(options: CallOptions): Promise<void> {
  const { directory, choice, context } = options;
  const byLabels = typeof choice === "string" ? choice : { labels: choice.labels };
  const open = directory.find(byLabels).filter((agent) => agent.open);
  const inability = open.length > 0 ? inabilityOf(open, options) : undefined;
  if (!inability) return;
  if (typeof choice === "string" || !(await isExpected(choice))) throw inability;

  async function isExpected(selector: NodeSelector): Promise<boolean> {
    const read = () => readKnownNodes(context.store);
    const known = await untilAnswered(read, directory.runtime, context.signal);
    const isOff = (name: string) => !open.some((agent) => agent.name === name);
    return [...known].some(([name, node]) => isOff(name) && selects(selector, name, node));
  }
}

/** Why none of these agents can take the call; `undefined` if one can. */
function inabilityOf(agents: readonly KnownAgent[], options: CallOptions): Error | undefined {
  const { method, tls } = options;
  const sameProtocol = agents.filter(({ record }) => record.protocol === PROTOCOL);
  const withMethod = sameProtocol.filter(({ record }) => record.methods.includes(method));
  if (withMethod.some(({ record }) => record.tls === (tls !== undefined))) return undefined;
  const { text, record } = (withMethod[0] ?? sameProtocol[0] ?? agents[0]) as KnownAgent;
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
