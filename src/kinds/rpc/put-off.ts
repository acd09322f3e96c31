/**
 * Postpones an `rpcTask` whose agent is absent, busy or unreachable. The task's handler calls these
 * functions on the worker and returns their `Snooze`, a request to run the task again later.
 *
 * The worker snoozes such a task, which uses up no attempt and frees the slot. The task joins a
 * *waitlist*: the tasks that wait for the same agent, or for the same labels. When an agent comes
 * back or gets a free slot, its key changes, and the Beat releases tasks from its waitlists
 * (`beat/callers.ts`).
 *
 * A postponed task also has a due time, in case no release comes. That time is near if no Beat
 * leads, or if the agent does not report its free slots.
 *
 * `unbegun` marks a snooze for which no agent has accepted the call. The task has then done no work
 * in this attempt, so it may still expire, and `atMostOnce` lets it run.
 */

import type { EtaskError } from "../../base/errors.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { type AgentWait, type Snooze, snooze } from "../../task/define/task-kind.ts";
import { failureOf } from "../../task/failure.ts";
import { type Acceptance, isDown } from "../../task/nodes/acceptances.ts";
import { encodeSelector, labelsText } from "../../task/nodes/node-selector.ts";
import { isExpiredCertificate } from "../../task/nodes/nodes.ts";
import { readLeader } from "../../task/read/live-agents.ts";
import { exitIn } from "../../task/stopped-program.ts";
import type { CallOptions } from "./call-options.ts";
import { wouldAccept } from "./choose-agent.ts";
import type { KnownAgent } from "./known-agent.ts";
import { hasEnded } from "./restarts.ts";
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

/** The error codes for a lost agent or connection, as opposed to a failed method. */
const CONNECTION_LOSS_CODES: ReadonlySet<string> = new Set([
  "AGENT_GONE",
  "AGENT_RESTARTED",
  "RPC_UNAVAILABLE",
]);

/** An agent that was called. `seen`: the revision of the agent's key before the call. */
export interface Called {
  readonly agent: KnownAgent;
  readonly seen: number;
}

/** Postpones a task for which there is no live agent. */
export async function untilPresent(call: CallOptions): Promise<Snooze> {
  const { choice, ifAbsent, directory } = call;
  const agent = typeof choice === "string" ? choice : undefined;
  if (agent && (await hasEnded(call))) return untilBack(call, agent);
  const text = `no live agent ${choiceText(choice)}`;
  if (ifAbsent === "fail") throw new AgentAbsentError(`There is ${text}.`);
  const known = agent === undefined ? undefined : directory.get(agent);
  // The task waits only while the agent's key has the revision `seen`. If the agent has become
  // available meanwhile, 0 does not match that revision, so the task does not wait for it.
  const seen = known && !known.open ? known.revision : 0;
  // A node that has the labels but lacks the method releases no task. So a task that chooses by
  // labels checks by itself, at growing intervals, and fails once it finds only such nodes.
  const backoffMs = POLL_SOON_MS * 2 ** (1 + (call.context.calls?.refused ?? 0));
  const maxWaitMs = agent ? POLL_LATE_MS : Math.min(backoffMs, POLL_LATE_MS);
  return { ...(await joinWaitlist(call, text, { agent, seen }, maxWaitMs)), unbegun: true };
}

/** Postpones a task while an earlier call of the task still runs, or has taken its node down. */
export async function untilCallEnds(call: CallOptions, earlier: Acceptance): Promise<Snooze> {
  const { directory, choice } = call;
  const { agent } = earlier;
  await directory.listed();
  if (isDown(earlier) && !directory.get(agent)) {
    const only = typeof choice === "string" ? choice : { labels: {}, only: agent };
    return { ...(await untilBack({ ...call, choice: only }, agent)), unbegun: true };
  }
  // The task does not join the agent's waitlist, where it would hold up tasks that can use a free
  // slot.
  const wait = { choice: encodeSelector({ labels: {}, after: agent }), agent: undefined, seen: 0 };
  const reason = `its earlier call at agent ${agent} to end`;
  return { ...snooze(EARLIER_CALL_MS, reason), calls: wait, unbegun: true };
}

/**
 * Decides what follows from a failed call: returns how the task waits, or throws the error.
 *
 * What matters is whether the method may have begun. If the agent has not accepted the call
 * (`NotAccepted`), nothing has run, and the task waits if the cause may pass. If the agent has
 * accepted it, the task waits only if the agent was busy or has stopped the method in an orderly
 * way, and only if the task may be repeated. Every other error fails the attempt, and the retry
 * policy applies.
 */
export async function putOff(error: unknown, call: CallOptions, called?: Called): Promise<Snooze> {
  const { context, directory, choice } = call;
  // First, find out whether the cause is temporary. If it is not, the attempt fails.
  const isRefused = error instanceof NotAccepted;
  const cause = (isRefused ? error.cause : error) as EtaskError;
  if (context.signal.aborted) throw cause;
  // The agent lacks the key to decode the task. `waitForKey` pauses the task by throwing.
  if (isRefused && cause instanceof DecodeFailedError) context.calls?.waitForKey(cause);
  const others = directory.find(choice).filter((other) => other !== called?.agent);
  const isBusy = cause?.code === "AGENT_BUSY";
  // A denial is the node's fault if its certificate has expired, or if another node may accept the
  // same credentials. Otherwise the task's own TLS options are wrong, and waiting would not help.
  const isTrusted = (other: KnownAgent) => other.open && other.trust !== "suspect";
  const isDenied =
    isRefused &&
    cause.code === "RPC_DENIED" &&
    (isExpiredCertificate(cause.message) || others.some(isTrusted));
  const isTemporary = isBusy || isDenied || CONNECTION_LOSS_CODES.has(cause?.code);
  if (!isTemporary) throw cause;
  // The connection is expected to break if the method has announced that it ends its agent.
  if (!isBusy && !call.isRecorded && (await hasEnded(call)))
    return untilBack(call, choice as string);
  // The method may have begun, so `requireRepeatable` throws for a task with `atMostOnce`.
  if (!isRefused) {
    const options = exitIn(failureOf(cause)) && { cause };
    context.calls?.requireRepeatable(`its call was interrupted (${cause.message})`, options);
  }
  const stopped = cause instanceof AgentGoneError && cause.stopped ? cause : undefined;
  if (!isRefused && !isBusy && !stopped) throw cause;
  // Unless `ifAbsent` fails it, the task runs again: at once if another agent would accept it.
  if (isBusy) called?.agent.refused(called.seen);
  const isUnreachable = isDenied || cause.code === "RPC_UNAVAILABLE";
  const hasAlternative = !called || others.some((other) => wouldAccept(other, call));
  if (isUnreachable && !hasAlternative && call.ifAbsent === "fail") throw cause;
  if (isUnreachable) await called?.agent.reportUnreachable(context.store, cause.message);
  const wait = hasAlternative
    ? snooze(0, "another agent")
    : await untilReady(call, called, isBusy, isUnreachable);
  return isRefused ? { ...wait, unbegun: true } : { ...wait, stopped };
}

/** Postpones a task until the agent that was called is reachable, is back, or has capacity. */
function untilReady(call: CallOptions, called: Called, isBusy: boolean, isUnreachable: boolean) {
  const { name, record } = called.agent;
  const wait = { agent: name, seen: called.seen };
  if (isUnreachable)
    return joinWaitlist(call, `agent ${name} to be reachable`, { ...wait, unreachable: true });
  if (!isBusy) return joinWaitlist(call, `agent ${name} to be back`, wait, RESTART_MS);
  const reason = `${call.context.idle ? "room for idle work" : "room"} at agent ${name}`;
  return record.free === undefined ? snooze(BUSY_MS, reason) : joinWaitlist(call, reason, wait);
}

/** Postpones a task whose method has ended its agent, as a reboot does, until the agent is back. */
function untilBack(call: CallOptions, agent: string): Promise<Snooze> {
  const seen = call.directory.get(agent)?.revision ?? 0;
  return joinWaitlist(call, `agent ${agent} to be back`, { agent, seen }, RESTART_MS);
}

/**
 * Builds the snooze that puts a task into the waitlist of its agent or labels. The task runs again
 * when the Beat releases it, or after about `maxWaitMs` at the latest. `reason` is shown to users.
 */
async function joinWaitlist(
  { directory, choice: wanted, context, ifAbsent, reviewMs = EARLIER_CALL_MS }: CallOptions,
  reason: string,
  wait: Omit<AgentWait, "choice">,
  maxWaitMs = ifAbsent === "fail" ? POLL_PRESENCE_MS : POLL_LATE_MS,
): Promise<Snooze> {
  const leader = await readLeader(context.store);
  const isNamed = typeof wanted === "string";
  const choice = isNamed ? wanted : encodeSelector(wanted);
  // A task that allows or excludes certain nodes checks soon, because it may widen that choice.
  const isNarrowed = !isNamed && (wanted.only ?? wanted.except) !== undefined;
  const checkMs = leader ? maxWaitMs : POLL_SOON_MS;
  const jitter = 0.75 + 0.5 * directory.runtime.random.next();
  const delayMs = Math.round(Math.min(checkMs, isNarrowed ? reviewMs : checkMs) * jitter);
  // Passed on so that the task notices if an operator removes ("forgets") its node meanwhile.
  const forgottenSeen = context.calls?.forgottenSeen;
  return { ...snooze(delayMs, reason), calls: { choice, ...wait, forgottenSeen } };
}

function choiceText(choice: CallOptions["choice"]): string {
  if (typeof choice === "string") return `named ${choice}`;
  return `with the labels ${labelsText(choice.labels)}`.slice(0, 300);
}
