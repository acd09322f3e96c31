/**
 * The error statuses with which an agent ends a worker's call when there is no result or failure of
 * the method to send. Each has a gRPC status, one of etask's error codes, and a message.
 */
import { status } from "@grpc/grpc-js";
import type { Refusal } from "./outbox.ts";

/** Sent to the callers of an agent that stops before their calls have finished. */
export const GONE: Refusal = {
  status: status.UNAVAILABLE,
  code: "AGENT_GONE",
  text: "The agent stopped before the call finished.",
};

/** Sent to an old attempt once a newer attempt has called the agent. */
export const STALE: Refusal = {
  status: status.ABORTED,
  code: "ATTEMPT_STALE",
  text: "The agent has seen a newer attempt of the task.",
};

/** Sent to a worker that no longer holds the task, or that uses a copy of the agent's store. */
export const NOT_HOLDER: Refusal = {
  ...STALE,
  text:
    "The agent's store does not show this worker as the holder of the task. If the worker uses a " +
    "copy of that store, run: etask store restored --copy",
};

/**
 * Sent when the agent cannot check the caller in the store. Workers treat this status like a broken
 * connection and try again, whereas `AGENT_BUSY` would make them give up the call.
 */
export const UNCONFIRMED: Refusal = {
  status: status.UNAVAILABLE,
  code: "STORE_UNAVAILABLE",
  text: "The agent cannot reach its store to confirm that this worker holds the task.",
};

/** Sent when the agent cannot run the call now, but the task may call again later. */
export function busy(text: string): Refusal {
  return { status: status.RESOURCE_EXHAUSTED, code: "AGENT_BUSY", text };
}

/** Sent when the agent lacks the codec key that it needs to decode the task. */
export function undecodable({ message }: Error): Refusal {
  return { status: status.FAILED_PRECONDITION, code: "DECODE_FAILED", text: message };
}
