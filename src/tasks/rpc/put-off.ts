/**
 * Postpones tasks that no agent can handle now. They go back without using up an attempt and wait
 * for a change of their agent's key, not for a time; so they occupy no slots, however many they
 * are. A task that no agent has accepted goes back as one that has never begun.
 *
 * Beat releases them when the key changes (`beat/callers.ts`). Nevertheless they are also checked
 * after some time: often if the leading Beat, or the agent, runs a version that does not support
 * this.
 */
import type { EtaskError } from "../../base/errors.ts";
import { type Acceptance, isDown } from "../../task/acceptances.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { type Snooze, snooze } from "../../task/define/task-kind.ts";
import { type AgentChoice, beatKnowsCalls } from "../../task/read/live-agents.ts";
import type { CallOptions } from "./agent-link.ts";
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
/** How often a retried task checks whether its earlier call has ended. */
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
  if (await hasEnded(call)) return untilBack(call);
  const text = `no live agent ${choiceText(choice)}`;
  if (ifAbsent === "fail") throw new AgentAbsentError(`There is ${text}.`);
  const known = typeof choice === "string" ? directory.get(choice) : undefined;
  // An agent that has come meanwhile must refuse the wait, so it does not count as seen.
  const seen = known && !known.open ? known.revision : 0;
  return { ...(await inLine(call, text, { seen })), unbegun: true };
}

/** Postpones a retried task while its node has a call from before the retry, or is down by it. */
export async function untilCallEnds(call: CallOptions, earlier: Acceptance): Promise<Snooze> {
  await call.directory.listed();
  const seen = call.directory.get(earlier.agent)?.revision ?? 0;
  const reason = `its earlier call at agent ${earlier.agent} to end`;
  const wait =
    isDown(earlier) && seen === 0
      ? await untilBack(call)
      : await inLine(call, reason, { seen }, EARLIER_CALL_MS);
  return { ...wait, unbegun: true };
}

/** Postpones a task whose call was not accepted, or was stopped; throws every other error. */
export async function putOff(error: unknown, call: CallOptions, called?: Called): Promise<Snooze> {
  const { context, directory, choice } = call;
  const isRefused = error instanceof NotAccepted;
  const cause = (isRefused ? error.cause : error) as EtaskError;
  if (context.signal.aborted) throw cause;
  if (isRefused && cause instanceof DecodeFailedError) context.calls?.waitForKey(cause);
  const isBusy = cause?.code === "AGENT_BUSY";
  if (!isBusy && !LOSSES.has(cause?.code)) throw cause;
  if (!isBusy && !call.isRecorded && (await hasEnded(call))) return untilBack(call);
  if (!isRefused) context.calls?.requireRepeatable(`its call was interrupted (${cause.message})`);
  const stopped = cause instanceof AgentGoneError && cause.stopped ? cause : undefined;
  if (!isRefused && !isBusy && !stopped) throw cause;
  const isOther = (other: KnownAgent) => other !== called?.agent && other.isReady(context.idle);
  const wait =
    called && !directory.find(choice).some(isOther)
      ? await untilReady(cause, call, called)
      : snooze(0, "another agent");
  return isRefused ? { ...wait, unbegun: true } : { ...wait, stopped };
}

async function untilReady(cause: EtaskError, call: CallOptions, called: Called): Promise<Snooze> {
  const { agent, seen } = called;
  if (cause.code === "AGENT_BUSY") {
    const reason = `${call.context.idle ? "room for idle work" : "room"} at agent ${agent.name}`;
    if (agent.record.free === undefined) return snooze(BUSY_MS, reason);
    return inLine(call, reason, { seen });
  }
  if (cause.code !== "RPC_UNAVAILABLE") {
    return inLine(call, `agent ${agent.name} to be back`, { seen }, RESTART_MS);
  }
  if (call.ifAbsent === "fail") throw cause;
  await agent.reportUnreachable(call.context.store, cause.message);
  return inLine(call, `agent ${agent.name} to be reachable`, { seen, unreachable: true });
}

/** Postpones a task that has ended an agent which records no calls, until that is back. */
function untilBack(call: CallOptions): Promise<Snooze> {
  const name = call.choice as string;
  const seen = call.directory.get(name)?.revision ?? 0;
  return inLine(call, `agent ${name} to be back`, { seen }, RESTART_MS);
}

/** Postpones a task until an agent that it may call has room, or for at most `mostMs`. */
async function inLine(
  { directory, choice, context }: CallOptions,
  reason: string,
  wait: { readonly seen: number; readonly unreachable?: true },
  mostMs = POLL_LATE_MS,
): Promise<Snooze> {
  const late = (await beatKnowsCalls(context.store)) ? mostMs : POLL_SOON_MS;
  // An agent with these labels may have registered just now, and there is no key to guard against
  // that.
  const soon = POLL_SOON_MS * 2 ** Math.min(1 + (context.calls?.refused ?? 0), 10);
  const spread = 0.75 + 0.5 * directory.runtime.random.next();
  const delayMs = Math.round(Math.min(late, typeof choice === "string" ? late : soon) * spread);
  const forgottenSeen = context.calls?.forgottenSeen;
  return { ...snooze(delayMs, reason), calls: { choice, ...wait, forgottenSeen } };
}

function choiceText(choice: AgentChoice): string {
  if (typeof choice === "string") return `named ${choice}`;
  const labels = Object.entries(choice.labels).map(([name, value]) => `${name}=${value}`);
  return `with the labels ${labels.join(", ")}`.slice(0, 300);
}
