/**
 * The errors of tasks that call agents or gRPC services. Errors that implement `FailureHints` steer
 * the task's retry: `final` forbids further attempts, `retryAfterMs` delays the next one, and
 * `pausesLimit` also pauses the limit that the task shares with others.
 */
import { EtaskError } from "../../base/errors.ts";
import { ABORT_TEXTS, type AbortReason, type FailureHints } from "../../task/failure.ts";
import { withFacts } from "../../task/failure-facts.ts";

/**
 * The agent died or stopped during the call. Work that the method has done is not undone, so the
 * method must decide whether the next attempt may repeat it.
 */
export class AgentGoneError extends EtaskError {
  readonly code = "AGENT_GONE";
  /** The agent reported its end itself, because it was told to stop. */
  readonly stopped: boolean;

  constructor(message: string, stopped = false) {
    super(message);
    this.stopped = stopped;
  }
}

/** The task ended its agent, which did not return in time, or did not end. */
export class AgentNotBackError extends EtaskError implements FailureHints {
  readonly code = "AGENT_NOT_BACK";
  readonly final: boolean = true;
}

/** A method may not end its agent, because other calls did not end in time. */
export class AgentInUseError extends EtaskError implements FailureHints {
  readonly code = "AGENT_IN_USE";
  readonly final: boolean;

  constructor(message: string, final = false) {
    super(message);
    this.final = final;
  }
}

/** The agent was restarted during the call. It is alive again, but the call was lost. */
export class AgentRestartedError extends EtaskError {
  readonly code = "AGENT_RESTARTED";
}

/** No live agent has the name, or all of the labels. */
export class AgentAbsentError extends EtaskError {
  readonly code = "AGENT_ABSENT";
}

/** The agent has reached its limit of calls, or an older call of the task is still running. */
export class AgentBusyError extends EtaskError implements FailureHints {
  readonly code = "AGENT_BUSY";
  readonly retryAfterMs: number = 1_000;
}

/** The agent has no method with that name, so further attempts would fail, too. */
export class AgentMethodUnknownError extends EtaskError implements FailureHints {
  readonly code = "AGENT_METHOD_UNKNOWN";
  readonly final: boolean = true;
}

/** The agent speaks another version of the protocol, or another protocol. */
export class AgentProtocolError extends EtaskError implements FailureHints {
  readonly code = "AGENT_PROTOCOL";
  readonly final: boolean = true;
}

/** Another live agent has the name. */
export class AgentNameTakenError extends EtaskError {
  readonly code = "AGENT_NAME_TAKEN";
}

/** The service could not be reached, or the connection broke during the call. */
export class RpcUnavailableError extends EtaskError implements FailureHints {
  readonly code = "RPC_UNAVAILABLE";
  /** The service's own statement on further attempts, if there was one. */
  declare readonly final?: boolean;
  declare readonly retryAfterMs?: number;
  declare readonly pausesLimit?: boolean;

  constructor(message: string, options?: ErrorOptions, hints: FailureHints = {}) {
    super(message, options);
    Object.assign(this, hints);
  }
}

/** TLS failed: only one side uses it, or a certificate is not trusted. */
export class RpcDeniedError extends EtaskError {
  readonly code = "RPC_DENIED";
}

/** A service answered with a status other than OK. */
export class RpcFailedError extends EtaskError implements FailureHints {
  readonly code = "RPC_FAILED";
  /** The name of the status, as in `"NOT_FOUND"`. */
  readonly status: string;
  readonly final: boolean;
  /** The pause that the service asks for, else 0. */
  readonly retryAfterMs: number;
  /** True if the service asks for a pause, which concerns all of its callers. */
  readonly pausesLimit: boolean;

  constructor(
    message: string,
    facts: { readonly status: string; readonly final: boolean; readonly retryAfterMs: number },
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.status = facts.status;
    this.final = facts.final;
    this.retryAfterMs = facts.retryAfterMs;
    this.pausesLimit = facts.retryAfterMs > 0;
  }
}

/** Why a call was told to stop; the value of `call.signal.reason`. */
export class CallAbortedError extends EtaskError {
  readonly code = "ATTEMPT_ABORTED";
  readonly reason: CallAbortReason;

  constructor(reason: CallAbortReason) {
    super(TEXTS[reason]);
    this.reason = reason;
  }
}

/** The reasons in {@link CallAbortedError}. */
export type CallAbortReason =
  AbortReason | "disconnected" | "superseded" | "stopping" | "agent-lease-lost";

const TEXTS: Readonly<Record<CallAbortReason, string>> = {
  ...ABORT_TEXTS,
  disconnected: "The calling worker disconnected or cancelled the call.",
  superseded: "A newer attempt of the task has started.",
  stopping: "The agent is stopping.",
  "agent-lease-lost": "The agent lost its lease and is considered dead.",
};

/** Parses a reason that a worker has sent. An unknown one counts as `"disconnected"`. */
export function abortReasonOf(text: string): CallAbortReason {
  return Object.hasOwn(TEXTS, text) ? (text as CallAbortReason) : "disconnected";
}

const CALL_ERROR_CODE = /^(RPC_|AGENT_|OUTCOME_UNKNOWN$|ATTEMPT_ABORTED$)/;

/**
 * @internal Attaches the node's name to an error of a call. That includes every error that is not
 * an `EtaskError`, because a method's errors arrive without their class. Errors of etask that are
 * not about the node, such as those of the store, are returned unchanged.
 */
export function onNode(error: unknown, node: string): unknown {
  const isUnrelated = error instanceof EtaskError && !CALL_ERROR_CODE.test(error.code);
  return error instanceof Error && !isUnrelated ? withFacts(error, { node }) : error;
}

/**
 * @internal Wraps the error (`cause`) of a call whose method has certainly not begun. The task's
 * handler unwraps it, so users never see this class.
 */
export class NotAccepted extends Error {
  constructor(cause: Error) {
    super(cause.message, { cause });
  }
}
