/**
 * The worker's side of a call, once its agent is chosen. There are two ways to make the call.
 *
 * In a *recorded* call, the agent notes in the store that it has accepted the call. Whenever the
 * gRPC stream fails, the worker reads that record to learn what happened (`follow-call.ts`).
 *
 * In an unrecorded call, the worker has only the stream. If the connection breaks, it reconnects,
 * provided that the agent is alive and keeps methods running without a caller. Otherwise the call
 * fails with `RPC_UNAVAILABLE`, `AGENT_RESTARTED` or `AGENT_GONE`. The worker must assume that the
 * method has begun unless the agent explicitly refused the call.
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
 * Calls the agent and resolves to the method's result. `seen` is the revision of the record that an
 * earlier call of this task has left at this agent, or 0 if there is none.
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
    // An agent needs the codec's key to record the call of an encrypted task. If the task chose it
    // by labels, the key is optional, and the call is repeated without a record.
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
    // `link` opens one stream, sends the request, and waits until that stream ends.
    const end = await link(options, agent, events);
    state = nextState(state, end.kind === "status" ? end.change : "begin");
    if (end.kind === "result") return end.output;
    if (state === "refused") throw new NotAccepted(end.error);
    events.begun();
    if (end.kind !== "broken") throw end.error;
    // The connection broke, so find out whether the agent is alive, gone or restarted.
    const found =
      end.found ?? (await whereabouts(options, agent, signal, end.state === "rebooting"));
    signal.throwIfAborted();
    if (found === "gone" || found === "restarted") throw lossOf(agent, found);
    if (isBegun(end.state)) breaks = 0;
    const continues = found === "alive" && isKept(options) && agent.record.keeps;
    if (!continues || breaks >= BREAKS_MAX) throw end.error;
  }
}
