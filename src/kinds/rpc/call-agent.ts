/**
 * The worker's side of a call, once its agent is chosen.
 *
 * If the agent records the call in the store, that record is read whenever the stream fails
 * (`follow-call.ts`). Otherwise a call whose connection breaks continues on a new one, if the agent
 * is alive and keeps calls; it fails with `RPC_UNAVAILABLE`, `AGENT_RESTARTED` or `AGENT_GONE` if
 * not. Its method is assumed to have begun unless the agent says otherwise (`call-state.ts`).
 */
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { isKept, link, lossOf } from "./agent-link.ts";
import type { CallOptions } from "./call-options.ts";
import { type CallState, isBegun, nextState } from "./call-state.ts";
import { offerRecorded } from "./follow-call.ts";
import type { KnownAgent } from "./known-agent.ts";
import { NotAccepted } from "./rpc-errors.ts";
import { whereabouts } from "./whereabouts.ts";

/** Most connections in a row that may break before the agent has accepted the call. */
const BREAKS_MAX = 5;

/**
 * Calls the agent and resolves to the method's result. `seen`: the revision of the task's record at
 * this agent, or 0.
 *
 * @throws NotAccepted if the method has not begun.
 * @throws AgentGoneError, AgentRestartedError, RpcUnavailableError, or the error of the method
 */
export async function callAgent(
  options: CallOptions,
  agent: KnownAgent,
  seen: number,
): Promise<unknown> {
  const { context, tls, ifAbsent, isRecorded } = options;
  const failure = await agent.reach(tls, context.signal, ifAbsent === "fail");
  context.signal.throwIfAborted();
  if (failure) throw new NotAccepted(failure);
  if (!isRecorded) return callUnrecorded(options, agent);
  return offerRecorded(options, agent, seen).catch((error: unknown) => {
    // Nodes that only serve tasks with labels need no codec key, but cannot record without it.
    const lacksKey = error instanceof NotAccepted && error.cause instanceof DecodeFailedError;
    if (!lacksKey || typeof options.choice === "string") throw error;
    return callUnrecorded({ ...options, isRecorded: false }, agent);
  });
}

async function callUnrecorded(options: CallOptions, agent: KnownAgent): Promise<unknown> {
  const { calls, signal } = options.context;
  await calls?.beginUnrecorded();
  const count = (calls?.begun ?? 0) + 1;
  const events = { begun: () => calls?.accepted(agent.name, count), endsAgent: () => {} };
  let state: CallState = "offered";
  for (let breaks = 0; ; breaks += 1) {
    signal.throwIfAborted();
    const end = await link(options, agent, events);
    state = nextState(state, end.kind === "status" ? end.change : "begin");
    if (end.kind === "result") return end.output;
    if (state === "refused") throw new NotAccepted(end.error);
    events.begun();
    if (end.kind !== "broken") throw end.error;
    const found =
      end.found ?? (await whereabouts(options, agent, signal, end.state === "rebooting"));
    signal.throwIfAborted();
    if (found === "gone" || found === "restarted") throw lossOf(agent, found);
    if (isBegun(end.state)) breaks = 0;
    const continues = found === "alive" && isKept(options) && agent.record.keeps;
    if (!continues || breaks >= BREAKS_MAX) throw end.error;
  }
}
