/**
 * Postpones an `rpcTask` whose agent is absent, busy or unreachable. The task's handler returns the
 * `Snooze` that these functions build, which uses up no attempt and frees the worker's slot.
 *
 * Usually the task also joins the waitlist of its agent or labels. When an agent comes back or gets
 * a free slot, its key changes, and the Beat queues tasks from its waitlists (`beat/callers.ts`).
 * The snooze's delay is only a fallback, in case that does not happen.
 *
 * `unbegun` marks a snooze for which no agent has accepted the call. The task has then done no work
 * in this attempt, so it may still expire, and `atMostOnce` lets it run.
 */

import type { EtaskError } from "../../base/errors.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { type AgentWait, ownSnooze, type Snooze } from "../../task/define/task-kind.ts";
import { failureOf } from "../../task/failure.ts";
import { type Acceptance, hasLeftNodeDown } from "../../task/nodes/acceptances.ts";
import { encodeSelector, labelsText } from "../../task/nodes/node-selector.ts";
import { isExpiredCertificate } from "../../task/nodes/nodes.ts";
import { readLeader } from "../../task/read/live-agents.ts";
import { exitIn } from "../../task/stopped-program.ts";
import { type CallOptions, isByName } from "./call-options.ts";
import { wouldAccept } from "./choose-agent.ts";
import type { KnownAgent } from "./known-agent.ts";
import { isAwaitingRestart } from "./restarts.ts";
import { AgentAbsentError, AgentGoneError, NotAccepted } from "./rpc-errors.ts";

/** How often a postponed task checks by itself if no Beat will release it. */
const POLL_SOON_MS = 5_000;
/** How often it checks if a Beat will release it, in case that release is missed. */
const POLL_LATE_MS = 86_400_000;
/** How often a task with `ifAbsent: "fail"` checks. No release tells it that its agent is gone. */
const POLL_PRESENCE_MS = 3_600_000;
/** How often a task that waits for its agent to restart checks whether the agent is overdue. */
const RESTART_MS = 30_000;
/** How long a task waits after a refusal by an agent that does not publish its free slots. */
const BUSY_MS = 1_000;
/** How often a task checks whether its earlier call has ended, or widens its choice of nodes. */
const EARLIER_CALL_MS = 2_000;

/** Why a call has failed, if waiting may help. */
type TemporaryFailure = "busy" | "unreachable" | "gone";

/** An agent that was called, and the revision of its key before the call. */
export interface CalledAgent {
  readonly agent: KnownAgent;
  readonly keyRevision: number;
}

/** Postpones a task for which there is no live agent. */
export async function snoozeUntilPresent(call: CallOptions): Promise<Snooze> {
  const { choice, ifAbsent, directory } = call;
  const agent = isByName(choice) ? choice : undefined;
  if (agent && (await isAwaitingRestart(call))) return snoozeUntilBack(call, agent);
  const text = `no live agent ${choiceText(choice)}`;
  if (ifAbsent === "fail") throw new AgentAbsentError(`There is ${text}.`);
  const registered = agent === undefined ? undefined : directory.get(agent);
  // 0 stands for no key. If the agent has become callable meanwhile, that ends the wait at once.
  const seen = registered && !registered.isCallable ? registered.revision : 0;
  // A node that has the labels but lacks the method releases no task. So a task that chooses by
  // labels checks by itself, at growing intervals, and fails once it finds only such nodes.
  const backoffMs = POLL_SOON_MS * 2 ** (1 + (call.context.calls?.refused ?? 0));
  const maxWaitMs = agent ? POLL_LATE_MS : Math.min(backoffMs, POLL_LATE_MS);
  return { ...(await joinWaitlist(call, text, { agent, seen }, maxWaitMs)), unbegun: true };
}

/** Postpones a task while an earlier call of the task still runs, or has taken its node down. */
export async function snoozeUntilCallEnds(call: CallOptions, earlier: Acceptance): Promise<Snooze> {
  const { directory, choice } = call;
  const { agent } = earlier;
  await directory.untilListed();
  if (hasLeftNodeDown(earlier) && !directory.get(agent)) {
    const only = isByName(choice) ? choice : { labels: {}, only: agent };
    return { ...(await snoozeUntilBack({ ...call, choice: only }, agent)), unbegun: true };
  }
  // In the agent's waitlist, the task would hold up others that can use a free slot.
  const wait = { choice: encodeSelector({ labels: {}, after: agent }), agent: undefined, seen: 0 };
  const reason = `its earlier call at agent ${agent} to end`;
  return { ...ownSnooze(EARLIER_CALL_MS, reason), calls: wait, unbegun: true };
}

/**
 * Decides what follows from a failed call: returns how the task waits, or throws the error.
 *
 * The task waits only for a temporary failure, and only if the agent has not accepted the call, was
 * busy, or has stopped the method in an orderly way. Every other error fails the attempt.
 */
export async function snoozeOrThrow(
  error: unknown,
  call: CallOptions,
  called?: CalledAgent,
): Promise<Snooze> {
  const { context, directory, choice } = call;
  const mayHaveBegun = !(error instanceof NotAccepted);
  const cause = (error instanceof NotAccepted ? error.cause : error) as EtaskError;
  if (context.signal.aborted) throw cause;
  // The agent lacks the key to decode the task. `waitForKey` pauses the task by throwing.
  if (!mayHaveBegun && cause instanceof DecodeFailedError) context.calls?.waitForKey(cause);
  const others = directory.find(choice).filter((other) => other !== called?.agent);
  const failure = classify(cause, mayHaveBegun, others);
  if (!failure) throw cause;
  // The connection is expected to break if the method has announced that it ends its agent.
  if (failure !== "busy" && !call.isRecorded && (await isAwaitingRestart(call))) {
    return snoozeUntilBack(call, choice as string);
  }
  const stopped = cause instanceof AgentGoneError && cause.stopped ? cause : undefined;
  if (mayHaveBegun) {
    // This throws for a task with `atMostOnce`. The cause is kept if it says how a program exited.
    const options = exitIn(failureOf(cause)) && { cause };
    context.calls?.requireRepeatable(`its call was interrupted (${cause.message})`, options);
    if (failure !== "busy" && !stopped) throw cause;
  }
  if (failure === "busy") called?.agent.noteRefusal(called.keyRevision);
  const hasAlternative = !called || others.some((other) => wouldAccept(other, call));
  if (failure === "unreachable") {
    if (!hasAlternative && call.ifAbsent === "fail") throw cause;
    await called?.agent.reportUnreachable(context.store, cause.message);
  }
  const wait = hasAlternative
    ? ownSnooze(0, "another agent")
    : await snoozeFor(failure, call, called);
  return mayHaveBegun ? { ...wait, stopped } : { ...wait, unbegun: true };
}

function classify(cause: EtaskError, mayHaveBegun: boolean, others: readonly KnownAgent[]) {
  const code = cause?.code;
  if (code === "AGENT_BUSY") return "busy";
  if (code === "AGENT_GONE" || code === "AGENT_RESTARTED") return "gone";
  if (code === "RPC_UNAVAILABLE") return "unreachable";
  if (code !== "RPC_DENIED" || mayHaveBegun) return undefined;
  // A denial is the node's fault if its certificate has expired, or if another node may accept the
  // same credentials. Otherwise the task's own TLS options are wrong, and waiting would not help.
  const mayAccept = (other: KnownAgent) => other.isCallable && other.health !== "unresponsive";
  return isExpiredCertificate(cause.message) || others.some(mayAccept) ? "unreachable" : undefined;
}

/** Postpones a task until the agent that was called is reachable, is back, or has capacity. */
function snoozeFor(failure: TemporaryFailure, call: CallOptions, called: CalledAgent) {
  const { name, record } = called.agent;
  const wait = { agent: name, seen: called.keyRevision };
  if (failure === "unreachable")
    return joinWaitlist(call, `agent ${name} to be reachable`, { ...wait, unreachable: true });
  if (failure === "gone") return joinWaitlist(call, `agent ${name} to be back`, wait, RESTART_MS);
  const reason = `${call.context.idle ? "room for idle work" : "room"} at agent ${name}`;
  return record.free === undefined ? ownSnooze(BUSY_MS, reason) : joinWaitlist(call, reason, wait);
}

/** Postpones a task whose method has ended its agent, as a reboot does, until the agent is back. */
function snoozeUntilBack(call: CallOptions, agent: string): Promise<Snooze> {
  const seen = call.directory.get(agent)?.revision ?? 0;
  return joinWaitlist(call, `agent ${agent} to be back`, { agent, seen }, RESTART_MS);
}

/**
 * Builds the snooze that puts a task into a waitlist, which is its field `calls`. The task waits
 * while the agent's key has the revision `wait.seen`, and about `maxWaitMs` at most.
 */
async function joinWaitlist(
  { directory, choice: wanted, context, ifAbsent, reviewMs = EARLIER_CALL_MS }: CallOptions,
  reason: string,
  wait: Omit<AgentWait, "choice">,
  maxWaitMs = ifAbsent === "fail" ? POLL_PRESENCE_MS : POLL_LATE_MS,
): Promise<Snooze> {
  const leader = await readLeader(context.store);
  const isNamed = isByName(wanted);
  const choice = isNamed ? wanted : encodeSelector(wanted);
  // A task that allows or excludes certain nodes checks soon, because it may widen that choice.
  const isNarrowed = !isNamed && (wanted.only ?? wanted.except) !== undefined;
  const checkMs = leader ? maxWaitMs : POLL_SOON_MS;
  const jitter = 0.75 + 0.5 * directory.runtime.random.next();
  const delayMs = Math.round(Math.min(checkMs, isNarrowed ? reviewMs : checkMs) * jitter);
  // Passed on so that the task notices if an operator removes ("forgets") its node meanwhile.
  const forgottenSeen = context.calls?.forgottenSeen;
  return { ...ownSnooze(delayMs, reason), calls: { choice, ...wait, forgottenSeen } };
}

function choiceText(choice: CallOptions["choice"]): string {
  if (isByName(choice)) return `named ${choice}`;
  return `with the labels ${labelsText(choice.labels)}`.slice(0, 300);
}
