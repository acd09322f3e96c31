/**
 * The worker's side of one gRPC stream to an agent, from the call's request to its end.
 *
 * As long as the connection holds, the stream reports the end. If it breaks, the cause may be the
 * agent, its process or the network. If the agent's key goes, its lease has expired because the
 * agent died or could not reach the store. In both cases the agent is asked for its state until
 * that is clear (`whereabouts.ts`). Results that it has already sent get {@link SETTLE_MS} to
 * arrive: an agent that stops sends its results and then removes its key, by different ways.
 *
 * If the attempt must stop because of a cancel or a time limit, the agent is told, and the end of
 * its handler is awaited like that of any handler; after {@link STOP_WAIT_MS} the call is
 * abandoned. If only the worker has to stop, the call is left to the next one, provided that the
 * agent keeps it.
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
const ASK_MS = 1_000;
/** How often an agent is asked during a call, to find a connection that has died silently. */
const QUIET_MS = 10_000;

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

/** The end of a call, or the state of an agent that has no key and is not alive either. */
async function endOf(
  call: ClientCall,
  options: CallOptions,
  agent: KnownAgent,
): Promise<CallEnd | Whereabouts> {
  const { clock } = options.directory.runtime;
  for (;;) {
    const isListed = !agent.gone.aborted;
    const bounds = isListed ? { ms: QUIET_MS, signals: [agent.gone] } : { ms: SETTLE_MS };
    const ending = await within(call.ending, { ...bounds, clock });
    if (ending) return ending;
    if (isListed) {
      // Pings would do, but gRPC servers refuse frequent ones by default.
      const asks = agent.record.keeps && !agent.gone.aborted;
      if (asks)
        void agent.probe(options.tls).failure.then((error) => error && call.break(error.details));
      continue;
    }
    // The record decides when the time to accept the call is over.
    if (options.isRecorded && call.state === "offered") continue;
    const isExpected = call.state === "rebooting";
    const found = await whereabouts(options, agent, options.context.signal, isExpected);
    if (found !== "alive") return found;
    // It is alive without a key, and may register again at any moment.
    await within(call.ending, { ms: ASK_MS, clock });
  }
}

/** Whether only the worker has to stop, so that the next one may take over the call. */
export function isLeftToNext({ aborted, reason }: AbortSignal): boolean {
  return aborted && ["shutdown", "lease-lost"].includes(reasonOf(reason));
}

function reasonOf(reason: unknown): string {
  return reason instanceof AttemptAbortedError ? reason.reason : "cancelled";
}

/** Cancels the call at the agent when the attempt aborts; `notify` does so for an earlier abort. */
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

/** Problems between worker and agent are not the task's fault. */
const ALWAYS_AGAIN: GrpcVerdicts = {
  INVALID_ARGUMENT: "retry",
  PERMISSION_DENIED: "retry",
  UNAUTHENTICATED: "retry",
};

function endOfStatus(agent: KnownAgent, error: ServiceError, state: CallState) {
  const [code, begun] = [CODE_TRAILER, BEGUN_TRAILER].map((name) => error.metadata?.get(name)[0]);
  const reported = reportedBy(agent, error, code);
  const [exit] = error.metadata?.get(EXIT_TRAILER) ?? [];
  if (reported && exit) causedByExit(reported, fieldsIn(Buffer.from(exit)));
  // Its key may remain for a while, but no other call needs to find out again.
  if (reported instanceof AgentGoneError || reported instanceof AgentRestartedError)
    agent.trust = "lost";
  if (!reported && isConnectionLost(error)) {
    return { kind: "broken", error: unavailable(agent.text, error) } as const;
  }
  if (isPermissionDenied(error)) agent.trust = "suspect";
  return {
    kind: "status",
    error: reported ?? statusError(agent.text, error, ALWAYS_AGAIN),
    change: changeOfStatus({ code: code?.toString(), notBegun: begun === "no" }, state),
  } as const;
}

/** The error that the agent itself expressed by its status. */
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
