/**
 * The worker's side of a call, once its agent is chosen. There are two ways to make the call.
 *
 * In a recorded call, the agent notes in the store that it has accepted the call. Whenever the
 * gRPC stream fails, the worker reads that record to learn what happened (`follow-call.ts`).
 *
 * In an unrecorded call, the worker has only the stream. If the connection breaks, it reconnects,
 * provided that the agent is alive and keeps methods running without a caller. Otherwise the call
 * fails with `RPC_UNAVAILABLE`, `AGENT_RESTARTED` or `AGENT_GONE`. The worker must assume that the
 * method has begun unless the agent explicitly refused the call.
 */
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { askAgentStatus } from "./agent-status.ts";
import { canReattach, lossError, runStream } from "./agent-stream.ts";
import { type CallOptions, isByName } from "./call-options.ts";
import { type CallState, isBegun, nextState } from "./call-state.ts";
import { offerRecorded } from "./follow-call.ts";
import type { KnownAgent } from "./known-agent.ts";
import { NotAccepted } from "./rpc-errors.ts";

/** Most connections in a row that may break before the agent has accepted the call. */
const BREAKS_MAX = 5;

/**
 * Calls the agent and resolves to the method's result. `recordRevision` is the revision of the
 * record that an earlier call of this task has left at this agent, or 0.
 *
 * @throws NotAccepted if the method has not begun.
 * @throws AgentGoneError, AgentRestartedError, RpcUnavailableError, or the error of the method
 */
export async function callAgent(
  options: CallOptions,
  agent: KnownAgent,
  recordRevision: number,
): Promise<unknown> {
  const { context, tls, ifAbsent, isRecorded } = options;
  const failure = await agent.checkReachable(tls, context.signal, ifAbsent === "fail");
  context.signal.throwIfAborted();
  if (failure) throw new NotAccepted(failure);
  if (!isRecorded) return callUnrecorded(options, agent);
  return offerRecorded(options, agent, recordRevision).catch((error: unknown) => {
    // An agent needs the codec's key to record the call of an encrypted task. If the task chose it
    // by labels, the key is optional, and the call is repeated without a record.
    const lacksKey = error instanceof NotAccepted && error.cause instanceof DecodeFailedError;
    if (!lacksKey || isByName(options.choice)) throw error;
    return callUnrecorded({ ...options, isRecorded: false }, agent);
  });
}

/** Makes the call, and reconnects after each broken connection while that is possible. */
async function callUnrecorded(options: CallOptions, agent: KnownAgent): Promise<unknown> {
  const { calls, signal } = options.context;
  await calls?.beginUnrecorded();
  const callNumber = (calls?.begun ?? 0) + 1;
  const onBegin = () => calls?.noteAccepted(agent.name, callNumber);
  let state: CallState = "offered";
  for (let breaks = 0; ; breaks += 1) {
    signal.throwIfAborted();
    const end = await runStream(options, agent, { onBegin, onReboot: () => {} });
    if (end.kind === "result") return end.output;
    // Only the first stream can be refused: after a break, the method may have begun.
    state = nextState(state, end.kind === "status" && end.isRefusal ? "refuse" : "begin");
    if (state === "refused") throw new NotAccepted(end.error);
    onBegin();
    if (end.kind !== "broken") throw end.error;
    const isRebooting = end.state === "rebooting";
    const status = end.agentStatus ?? (await askAgentStatus(options, agent, signal, isRebooting));
    signal.throwIfAborted();
    if (status === "gone" || status === "restarted") throw lossError(agent.description, status);
    if (isBegun(end.state)) breaks = 0;
    if (status !== "alive" || !canReattach(options, agent) || breaks >= BREAKS_MAX) throw end.error;
  }
}
