import type { Outcome } from "../../broker/moves/finish.ts";
import type { HandlerEnd } from "../steps/engine/host.ts";

/** What an outcome means for the streams of its attempt. */
export function handlerEndOf(outcome: Outcome, isCancelled: boolean): HandlerEnd {
  const { kind } = outcome;
  if (kind === "succeeded" || "again" in outcome) return "succeeded";
  if (kind === "cancelled" || isCancelled) return "stopped";
  if (kind === "failed") return outcome.reason === "total-timeout" ? "stopped" : "failed";
  return kind === "retry" ? "retried" : "paused";
}
