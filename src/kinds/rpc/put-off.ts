/**
 * Postpones tasks that no agent can handle now. They go back without using up an attempt and wait
 * for a change of their agent's key, not for a time; so they occupy no slots, however many they
 * are. A task that no agent has accepted goes back as one that has never begun.
 *
 * Beat releases them when the key changes (`beat/callers.ts`). Nevertheless they are also checked
 * after some time: often if no Beat leads, or if the agent does not report its free slots.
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

/** Interval if no Beat releases them. */
const POLL_SOON_MS = 5_000;
/** Interval in case something was lost. */
const POLL_LATE_MS = 3_600_000;
/** How often a task checks whether its agent is late. */
const RESTART_MS = 30_000;
/** How long an agent that does not publish its room is left alone. */
const BUSY_MS = 1_000;
/** How often a task checks whether its earlier call has ended, or widens its choice of nodes. */
const EARLIER_CALL_MS = 2_000;

const LOSSES: ReadonlySet<string> = new Set(["AGENT_GONE", "AGENT_RESTARTED", "RPC_UNAVAILABLE"]);

/** An agent that was called, and the revision of its key before that. */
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
  // An agent that has come meanwhile must refuse the wait, so it does not count as seen.
  const seen = known && !known.open ? known.revision : 0;
  // A node that has the labels but not the method releases no task, and would fail this one.
  const mostMs = agent
    ? POLL_LATE_MS
    : POLL_SOON_MS * 2 ** Math.min(1 + (call.context.calls?.refused ?? 0), 9);
  return { ...(await inLine(call, text, { agent, seen }, mostMs)), unbegun: true };
}

/** Postpones a task while a node runs an earlier call of it, or is down by one. */
export async function untilCallEnds(call: CallOptions, earlier: Acceptance): Promise<Snooze> {
  const { directory, choice } = call;
  const { agent } = earlier;
  await directory.listed();
  if (isDown(earlier) && !directory.get(agent)) {
    const only = typeof choice === "string" ? choice : { labels: {}, only: agent };
    return { ...(await untilBack({ ...call, choice: only }, agent)), unbegun: true };
  }
  // In the line of its node, it would hold up the tasks that can use the other slots.
  const wait = { choice: encodeSelector({ labels: {}, after: agent }), agent: undefined, seen: 0 };
  const reason = `its earlier call at agent ${agent} to end`;
  return { ...snooze(EARLIER_CALL_MS, reason), calls: wait, unbegun: true };
}

/** Postpones a task whose call was not accepted, or was stopped; throws every other error. */
export async function putOff(error: unknown, call: CallOptions, called?: Called): Promise<Snooze> {
  const { context, directory, choice } = call;
  const isRefused = error instanceof NotAccepted;
  const cause = (isRefused ? error.cause : error) as EtaskError;
  if (context.signal.aborted) throw cause;
  if (isRefused && cause instanceof DecodeFailedError) context.calls?.waitForKey(cause);
  const others = directory.find(choice).filter((other) => other !== called?.agent);
  const isBusy = cause?.code === "AGENT_BUSY";
  // Other faults of TLS are in the task's options, unless it can reach another node with them.
  const isDenied =
    isRefused &&
    cause.code === "RPC_DENIED" &&
    (isExpiredCertificate(cause.message) || others.some((it) => it.open && it.trust !== "suspect"));
  if (!isBusy && !isDenied && !LOSSES.has(cause?.code)) throw cause;
  if (!isBusy && !call.isRecorded && (await hasEnded(call)))
    return untilBack(call, choice as string);
  if (!isRefused) {
    const options = exitIn(failureOf(cause)) && { cause };
    context.calls?.requireRepeatable(`its call was interrupted (${cause.message})`, options);
  }
  const stopped = cause instanceof AgentGoneError && cause.stopped ? cause : undefined;
  if (!isRefused && !isBusy && !stopped) throw cause;
  if (isBusy) called?.agent.refused(called.seen);
  const isCut = isDenied || cause.code === "RPC_UNAVAILABLE";
  const canMove = !called || others.some((other) => wouldAccept(other, call));
  if (isCut && !canMove && call.ifAbsent === "fail") throw cause;
  if (isCut) await called?.agent.reportUnreachable(context.store, cause.message);
  const wait = canMove ? snooze(0, "another agent") : await untilReady(call, called, isBusy, isCut);
  return isRefused ? { ...wait, unbegun: true } : { ...wait, stopped };
}

function untilReady(call: CallOptions, called: Called, isBusy: boolean, isCut: boolean) {
  const { name, record } = called.agent;
  const wait = { agent: name, seen: called.seen };
  if (isCut) return inLine(call, `agent ${name} to be reachable`, { ...wait, unreachable: true });
  if (!isBusy) return inLine(call, `agent ${name} to be back`, wait, RESTART_MS);
  const reason = `${call.context.idle ? "room for idle work" : "room"} at agent ${name}`;
  return record.free === undefined ? snooze(BUSY_MS, reason) : inLine(call, reason, wait);
}

/** Postpones a task that has ended an agent, until that is back. */
function untilBack(call: CallOptions, agent: string): Promise<Snooze> {
  const seen = call.directory.get(agent)?.revision ?? 0;
  return inLine(call, `agent ${agent} to be back`, { agent, seen }, RESTART_MS);
}

/** Postpones a task until an agent that it may call has room, or for at most `mostMs`. */
async function inLine(
  { directory, choice: wanted, context }: CallOptions,
  reason: string,
  wait: Omit<AgentWait, "choice">,
  mostMs = POLL_LATE_MS,
): Promise<Snooze> {
  const leader = await readLeader(context.store);
  const isNamed = typeof wanted === "string";
  const choice = isNamed ? wanted : encodeSelector(wanted);
  const isNarrowed = !isNamed && (wanted.only ?? wanted.except) !== undefined;
  const lateMs = leader ? mostMs : POLL_SOON_MS;
  const spread = 0.75 + 0.5 * directory.runtime.random.next();
  const delayMs = Math.round(Math.min(lateMs, isNarrowed ? EARLIER_CALL_MS : lateMs) * spread);
  const forgottenSeen = context.calls?.forgottenSeen;
  return { ...snooze(delayMs, reason), calls: { choice, ...wait, forgottenSeen } };
}

function choiceText(choice: CallOptions["choice"]): string {
  if (typeof choice === "string") return `named ${choice}`;
  return `with the labels ${labelsText(choice.labels)}`.slice(0, 300);
}
