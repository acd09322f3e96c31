import { EtaskError } from "../../base/errors.ts";
import { ABORT_TEXTS, type AbortReason, type FailureHints } from "../../task/failure.ts";
import { withFacts } from "../../task/failure-facts.ts";

/**
 * The agent died or left during the call: its lease is gone. Whatever it had done is done; whether
 * the next attempt may repeat it is up to the method.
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

/** The agent was restarted during the call and is alive. The call died with its former life. */
export class AgentRestartedError extends EtaskError {
  readonly code = "AGENT_RESTARTED";
}

/** No live agent has the name, or all of the labels. */
export class AgentAbsentError extends EtaskError {
  readonly code = "AGENT_ABSENT";
}

/** The agent has reached its limit of calls, or waits there for the end of an older call. */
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

/** The reason with this name; if it is unknown, that the caller is gone. */
export function abortReasonOf(text: string): CallAbortReason {
  return Object.hasOwn(TEXTS, text) ? (text as CallAbortReason) : "disconnected";
}

const ABOUT_CALL = /^(RPC_|AGENT_|OUTCOME_UNKNOWN$|ATTEMPT_ABORTED$)/;

/**
 * @internal Records the node with the error of a call. The error of a method arrives without its
 * class. Other errors of etask, such as those of the store, are not about the node.
 */
export function onNode(error: unknown, node: string): unknown {
  const isUnrelated = error instanceof EtaskError && !ABOUT_CALL.test(error.code);
  return error instanceof Error && !isUnrelated ? withFacts(error, { node }) : error;
}

/** @internal The method of a call has not begun; `cause` says why. Never leaves the task. */
export class NotAccepted extends Error {
  constructor(cause: Error) {
    super(cause.message, { cause });
  }
}
