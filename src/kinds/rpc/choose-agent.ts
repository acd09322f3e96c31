/** Chooses the agent for a call among those that match the task's name or labels. */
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
/** The same wait if the retry has failed on the busy node too, but longer ago. */
const SECOND_TRY_MS = 10_000;
/** The bounds of the pause after which a waiting retry looks at the nodes again. */
const REVIEW_MS_MIN = 2_000;
const REVIEW_MS_MAX = 60_000;
const AVOIDED_MAX = 16;

/**
 * Narrows the labels of a task to the nodes that this attempt should use: the one that has a call
 * from before a restore, or may still run one that was presumed lost, or else those on which the
 * task has not failed, and that can start its program.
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
  if (!context.calls?.isRepeat) return { choice: without(choice, brokenAmong(open, [], options)) };
  // Its agent would have stored the end of the method, and a drained node has no calls.
  const mayRun = ({ name, record: life }: KnownAgent) =>
    records.some(({ agent, record }) => {
      const isLost = record.end?.is === "lost" && record.incarnation === life.incarnation;
      return agent === name && isLost && !life.drained;
    });
  const only = open.find(mayRun)?.name;
  return only ? { choice: { ...choice, only } } : avoidFailures(choice, open, options);
}

/** Keeps a retry from the nodes on which it has failed, while a better one is at most busy. */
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
  const broken = brokenAmong(usable, waitedMs < busyWaitMs ? notStartedAt : [], options);
  // If it has failed on all of them, the node of its oldest failure comes first.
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

/** The pause grows with the wait, so that a long one costs little, and ends with it. */
function reviewMsOf(waitedMs: number, waitMs: number): number {
  const pauseMs = Math.min(Math.max(REVIEW_MS_MIN, waitedMs / 4), REVIEW_MS_MAX);
  return waitedMs < waitMs ? Math.min(pauseMs, Math.ceil(waitMs - waitedMs)) : REVIEW_MS_MIN;
}

/** A drained agent without a free slot looks merely busy. Only the record of the drain tells. */
async function withoutDraining(open: readonly KnownAgent[], options: CallOptions) {
  const { context, directory } = options;
  const isBusy = (agent: KnownAgent) => rankOf(agent, options) === BUSY;
  if (context.calls?.whileDrained || !open.some(isBusy)) return open;
  const read = () => readDrainedNodes(context.store);
  const drains = await untilAnswered(read, directory.runtime, context.signal);
  return open.filter((agent) => !(isBusy(agent) && drains.has(agent.name)));
}

/**
 * The nodes that could not start the program, for this task or lately for others. They are always
 * free, so they would get every call. None, unless another node can take the call sooner or later.
 */
function brokenAmong(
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
  const candidates = least(
    least(able, (agent) => rankOf(agent, options)),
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

const [RESERVED, READY, DRAINED_OK, BUSY, DRAINED, UNREACHABLE] = [0, 1, 2, 3, 4, 5];

/** A full agent is offered the call, too, so that it reports when it has capacity again. */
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

function least<T>(all: readonly T[], measure: (each: T) => number): T[] {
  const best = Math.min(...all.map(measure));
  return all.filter((each) => measure(each) === best);
}

/** Throws if the live agents cannot take the call, and no node is expected that can. */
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
