/** A stop signal such as SIGTERM may cause a handler's error. That must not fail its task. */

import type { Interruption } from "../../base/process/interruption.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";

/** Whether an outcome is a failure only because no attempt is left. */
export function isExhausted(outcome: Outcome): boolean {
  return outcome.kind === "failed" && outcome.exhausted !== undefined;
}

/**
 * Gives the task back in place of such a failure, if the worker is stopping for a signal. A crash
 * would not have used the attempt either.
 */
export async function unlessInterrupted(
  interruption: Pick<Interruption, "covers">,
  outcome: Outcome,
): Promise<Outcome> {
  if (outcome.kind !== "failed" || !outcome.exhausted) return outcome;
  const { exhausted, ...failure } = outcome;
  return (await interruption.covers(exhausted.thrown)) ? { kind: "released" } : failure;
}
