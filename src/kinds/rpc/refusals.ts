import { status } from "@grpc/grpc-js";
import type { Refusal } from "./outbox.ts";

/** For the callers of an agent that ends. */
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

/** For an attempt that may call again later. */
export function busy(text: string): Refusal {
  return { status: status.RESOURCE_EXHAUSTED, code: "AGENT_BUSY", text };
}

/** For the call of a task whose key the agent lacks. */
export function undecodable({ message }: Error): Refusal {
  return { status: status.FAILED_PRECONDITION, code: "DECODE_FAILED", text: message };
}
