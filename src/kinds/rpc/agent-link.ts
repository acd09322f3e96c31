/**
 * The worker's side of one gRPC stream to an agent. {@link link} sends a call's request and reports
 * how the stream ended. Its callers decide whether to open another stream for the same call.
 *
 * Normally the agent sends the method's result or error on the stream. Meanwhile the worker watches
 * the agent's leased key in the store. If that key disappears, the agent has died, has stopped, or
 * merely cannot reach the store. The worker then waits {@link SETTLE_MS} for a result that is
 * already on its way, and asks the agent directly (`whereabouts`) for as long as it proves to be
 * alive.
 *
 * If the task is cancelled or times out, the worker tells the agent and waits up to {@link
 * STOP_WAIT_MS} for the method to end. If only the worker has to stop, it just closes the stream,
 * provided that the agent *keeps* the call: it lets the method run on, so that the next worker can
 * attach to it.
 *
 * A call is *recorded* if the agent notes in the store that it has accepted the call.
 */

import { type ServiceError, status } from "@grpc/grpc-js";
import { within } from "../../base/async/within.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { AttemptAbortedError, AttemptStaleError } from "../../task/failure.ts";
import type { CallOptions } from "./call-options.ts";
import { type CallChange, type CallState, changeOfStatus } from "./call-state.ts";
import { type CallEnd, ClientCall, type LinkEvents } from "./client-call.ts";
import { causedByExit } from "./failure-message.ts";
import { errorTextOf, isConnectionLost, isPermissionDenied, unavailable } from "./grpc-client.ts";
import { type GrpcVerdicts, statusError } from "./grpc-status.ts";
import type { KnownAgent } from "./known-agent.ts";
import {
  BEGUN_TRAILER,
  type CallRequest,
  CODE_TRAILER,
  EXIT_TRAILER,
  PROTOCOL,
} from "./protocol.ts";
import {
  AgentBusyError,
  AgentGoneError,
  AgentMethodUnknownError,
  AgentProtocolError,
  AgentRestartedError,
} from "./rpc-errors.ts";
import { type Whereabouts, whereabouts } from "./whereabouts.ts";

const SETTLE_MS = 500;
const STOP_WAIT_MS = 60_000;
/** How often an agent without a key is asked for its state. */
const KEYLESS_POLL_MS = 1_000;
/** How often an agent is asked during a call, to find a connection that has died silently. */
const HEALTH_CHECK_MS = 10_000;

/** How a stream has ended, and the last state that the agent has reported on it. */
export type LinkEnd = { readonly state: CallState } & (
  | Exclude<CallEnd, { kind: "status" }>
  /**
   * The agent has ended it with a code, or with a status that no other connection would change.
   * `change` is `refuse` if it says that the method has not begun.
   */
  | { readonly kind: "status"; readonly error: Error; readonly change: CallChange }
  /** Its connection broke, or this side gave it up. `found`: the agent has no key, and is gone. */
  | { readonly kind: "broken"; readonly error: Error; readonly found?: Whereabouts }
);

/** Sends a call, and follows its stream to the end. Never rejects. */
export async function link(
  options: CallOptions,
  agent: KnownAgent,
  events: LinkEvents,
): Promise<LinkEnd> {
  const { directory, context, tls } = options;
  const stream = agent.connection(tls).call(requestOf(options, agent));
  const call = new ClientCall(stream, options, directory.runtime.clock, {
    ...events,
    begun: () => {
      events.begun();
      stopping.notify();
    },
  });
  const stopping = cancelWhenAborted(call, options, agent);
  try {
    const end = await endOf(call, options, agent);
    const { state } = call;
    if (state === "waiting" && context.signal.aborted) {
      const text = `This call was waiting for an earlier call to end at ${agent.text}.`;
      return { state, kind: "status", error: new AgentBusyError(text), change: "end" };
    }
    if (typeof end === "string") {
      return { state, kind: "broken", error: lossOf(agent, end), found: end };
    }
    return { state, ...(end.kind === "status" ? endOfStatus(agent, end.error, state) : end) };
  } finally {
    stopping.end();
    call.close();
  }
}

/** Whether the task's next attempt will come to this agent, so that it can take the call over. */
export function isKept({ choice, isRecorded }: CallOptions): boolean {
  return typeof choice === "string" || isRecorded === true;
}

function requestOf(options: CallOptions, agent: KnownAgent): CallRequest {
  const { method, input, context, choice, isRecorded, directory } = options;
  const { edition, outcomes, idle, preemptible, calls } = context;
  // Whether the task could go to another agent if this one refuses it.
  const mayMove = directory.find(choice).some((other) => other !== agent && other.open);
  // compat(api): an older agent would keep a slot for a task that has gone to another node.
  const order = mayMove && agent.isOlder ? "" : calls?.order;
  return {
    protocol: PROTOCOL,
    incarnation: agent.record.incarnation,
    task: context.id,
    idempotencyKey: context.idempotencyKey,
    attempt: context.attempt,
    fence: context.fence,
    method,
    input,
    headers: context.headers,
    begun: (calls?.begun ?? 0) + 1,
    expiresAt: calls?.expiresAt ?? 0,
    repeat: options.repeat,
    byLabels: typeof choice !== "string",
    ...(calls && { order, mayMove, countsLog: true }),
    ...(isKept(options) && calls && { keep: true, edition, outcomes, hasCodec: calls.hasCodec }),
    ...(isRecorded && calls && { worker: calls.worker, revision: calls.revision }),
    ...(idle === true && { idle, preemptible: preemptible === true }),
  } as CallRequest;
}

/**
 * Waits for the call to end. If the agent's key disappears first and the agent does not prove to be
 * alive, returns what was found out about the agent instead.
 */
async function endOf(
  call: ClientCall,
  options: CallOptions,
  agent: KnownAgent,
): Promise<CallEnd | Whereabouts> {
  const { clock } = options.directory.runtime;
  for (;;) {
    const isListed = !agent.gone.aborted;
    const bounds = isListed ? { ms: HEALTH_CHECK_MS, signals: [agent.gone] } : { ms: SETTLE_MS };
    const ending = await within(call.ending, { ...bounds, clock });
    if (ending) return ending;
    if (isListed) {
      // A health request detects a dead connection. gRPC servers refuse frequent pings by default.
      const asks = agent.record.keeps && !agent.gone.aborted;
      if (asks)
        void agent.probe(options.tls).failure.then((error) => error && call.break(error.details));
      continue;
    }
    // A recorded call that is not accepted yet ends by `ClientCall`'s timeout; its record then
    // decides.
    if (options.isRecorded && call.state === "offered") continue;
    const isExpected = call.state === "rebooting";
    const found = await whereabouts(options, agent, options.context.signal, isExpected);
    if (found !== "alive") return found;
    // It is alive without a key, and may register again at any moment.
    await within(call.ending, { ms: KEYLESS_POLL_MS, clock });
  }
}

/** Whether only the worker has to stop, so that the next one may take over the call. */
export function isLeftToNext({ aborted, reason }: AbortSignal): boolean {
  return aborted && ["shutdown", "lease-lost"].includes(reasonOf(reason));
}

function reasonOf(reason: unknown): string {
  return reason instanceof AttemptAbortedError ? reason.reason : "cancelled";
}

/**
 * Cancels the call at the agent when the attempt's signal aborts. If the signal had aborted before
 * this stream was opened, its event will not fire again, so the caller calls `notify` once the
 * method is known to run. `end` removes the listener and the timer.
 */
function cancelWhenAborted(call: ClientCall, options: CallOptions, agent: KnownAgent) {
  const { directory, context, tls } = options;
  const { clock } = directory.runtime;
  const { signal } = context;
  const wasAborted = signal.aborted;
  let cancelTimer: CancelTimer = () => {};
  const giveUpAfter = (ms: number) => {
    cancelTimer();
    cancelTimer = clock.after(ms, () => call.cancel());
  };
  const onAbort = async () => {
    if (isKept(options) && agent.record.keeps && isLeftToNext(signal)) return call.cancel();
    giveUpAfter(STOP_WAIT_MS);
    const { id: task, fence, calls } = context;
    const request = { task, fence, reason: reasonOf(signal.reason), worker: calls?.worker ?? "" };
    const answer = agent.connection(tls).cancel(request, clock);
    const { found } = await answer.catch(() => ({ found: false }));
    // The call may have ended, with the result still on its way.
    if (!found) giveUpAfter(SETTLE_MS);
  };
  signal.addEventListener("abort", onAbort, { once: true });
  return {
    notify: () => void (wasAborted && onAbort()),
    end: () => {
      signal.removeEventListener("abort", onAbort);
      cancelTimer();
    },
  };
}

/**
 * These gRPC statuses are retried here, because a problem between worker and agent is not the
 * task's fault.
 */
const RETRIED_STATUSES: GrpcVerdicts = {
  INVALID_ARGUMENT: "retry",
  PERMISSION_DENIED: "retry",
  UNAUTHENTICATED: "retry",
};

/** Classifies a gRPC error status as a broken connection, or as an answer that ends the call. */
function endOfStatus(agent: KnownAgent, error: ServiceError, state: CallState) {
  const [code, begun] = [CODE_TRAILER, BEGUN_TRAILER].map((name) => error.metadata?.get(name)[0]);
  const reported = reportedBy(agent, error, code);
  const [exit] = error.metadata?.get(EXIT_TRAILER) ?? [];
  if (reported && exit) causedByExit(reported, fieldsIn(Buffer.from(exit)));
  // The key of a dead agent stays until its lease expires, so warn this process's other calls now.
  if (reported instanceof AgentGoneError || reported instanceof AgentRestartedError)
    agent.trust = "lost";
  if (!reported && isConnectionLost(error)) {
    return { kind: "broken", error: unavailable(agent.text, error) } as const;
  }
  if (isPermissionDenied(error)) agent.trust = "suspect";
  return {
    kind: "status",
    error: reported ?? statusError(agent.text, error, RETRIED_STATUSES),
    change: changeOfStatus({ code: code?.toString(), notBegun: begun === "no" }, state),
  } as const;
}

/** Turns the error code in the agent's trailer into an error; `undefined` for an unknown code. */
function reportedBy(agent: KnownAgent, error: ServiceError, code: unknown): Error | undefined {
  const text = `The ${agent.text} rejected the call: ${errorTextOf(error)}`;
  switch (code) {
    case "AGENT_GONE":
      return new AgentGoneError(text, true);
    case "AGENT_RESTARTED":
      return new AgentRestartedError(text);
    case "AGENT_BUSY":
      return new AgentBusyError(text);
    case "AGENT_METHOD_UNKNOWN":
      return new AgentMethodUnknownError(text);
    case "AGENT_PROTOCOL":
      return new AgentProtocolError(text);
    case "DECODE_FAILED":
      return new DecodeFailedError(text);
    case "ATTEMPT_STALE":
      return new AttemptStaleError(text);
    default:
      if (error.code !== status.UNIMPLEMENTED) return undefined;
      return new AgentProtocolError(
        `The server at the address of ${agent.text} is not an etask agent.`,
      );
  }
}

/** The error for an agent that was found to be gone or restarted during a call. */
export function lossOf({ text }: Pick<KnownAgent, "text">, found: Whereabouts): Error {
  if (found === "restarted") {
    return new AgentRestartedError(`The ${text} was restarted during the call.`);
  }
  return new AgentGoneError(`The ${text} is gone: its lease has expired.`);
}
