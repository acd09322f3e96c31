/**
 * Offers a call to an agent.
 *
 * If the agent records the call, that record decides whenever the stream does not
 * (`follow-call.ts`). Otherwise a call whose connection breaks continues on a new one, if the agent
 * is alive and keeps calls; it fails with `RPC_UNAVAILABLE`, `AGENT_RESTARTED` or `AGENT_GONE` if
 * not.
 */
import type { TlsFiles } from "../../base/security/tls-files.ts";
import { type CallOptions, link, lossOf } from "./agent-link.ts";
import { offerRecorded } from "./follow-call.ts";
import type { KnownAgent } from "./known-agent.ts";
import { NotAccepted, RpcDeniedError } from "./rpc-errors.ts";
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
  requireSameTls(agent, tls);
  const failure = await agent.reach(tls, context.signal, ifAbsent === "fail");
  context.signal.throwIfAborted();
  if (failure) throw new NotAccepted(failure);
  if (isRecorded) return offerRecorded(options, agent, seen);
  await context.calls?.beginUnrecorded();
  return callUnrecorded(options, agent);
}

async function callUnrecorded(options: CallOptions, agent: KnownAgent): Promise<unknown> {
  const { context, choice } = options;
  const { calls, signal } = context;
  const count = (calls?.begun ?? 0) + 1;
  const events = { begun: () => calls?.accepted(agent.name, count), endsAgent: () => {} };
  for (let [breaks, isFirst] = [0, true]; ; [breaks, isFirst] = [breaks + 1, false]) {
    signal.throwIfAborted();
    const end = await link(options, agent, events);
    if (end.kind === "result") return end.output;
    if (end.kind === "refused" && isFirst && !end.hasBegun) throw new NotAccepted(end.error);
    if (end.kind !== "broken") throw end.error;
    const found = end.found ?? (await whereabouts(options, agent, signal, end.endsAgent));
    signal.throwIfAborted();
    if (found === "gone" || found === "restarted") throw lossOf(agent, found);
    if (end.hasBegun) breaks = 0;
    const isKept = typeof choice === "string" && agent.record.keeps === true;
    if (found !== "alive" || !isKept || breaks >= BREAKS_MAX) throw end.error;
  }
}

/** A task with certificates must never talk without TLS, whatever the store says. */
function requireSameTls(agent: KnownAgent, tls: TlsFiles | undefined): void {
  if (agent.record.tls === (tls !== undefined)) return;
  const text = agent.record.tls
    ? "requires TLS: set tls on the task"
    : "does not use TLS, but the task does: set tls on the agent too";
  throw new RpcDeniedError(`The ${agent.text} ${text}.`);
}
