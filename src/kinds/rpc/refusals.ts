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

/** Sent to a worker that has lost its task, or belongs to a copy of the store. */
export const NOT_HOLDER: Refusal = {
  ...STALE,
  text:
    "The agent's store does not show this worker as the holder of the task. If the worker uses a " +
    "copy of that store, run: etask store restored --copy",
};

/** Workers take this for a broken connection, and try again. `AGENT_BUSY` would end their call. */
export const UNCONFIRMED: Refusal = {
  status: status.UNAVAILABLE,
  code: "STORE_UNAVAILABLE",
  text: "The agent cannot reach its store to confirm that this worker holds the task.",
};

/** For an attempt that may call again later. */
export function busy(text: string): Refusal {
  return { status: status.RESOURCE_EXHAUSTED, code: "AGENT_BUSY", text };
}

/** For the call of a task whose codec key the agent lacks. */
export function undecodable({ message }: Error): Refusal {
  return { status: status.FAILED_PRECONDITION, code: "DECODE_FAILED", text: message };
}
